"""The grammar of generated expressions.

Each kind of operand has leaves and rules. In a rule, `@kind` expands to an operand of that kind,
and `@@kind` to a leaf. The kinds only guide the choice: the generator also mixes them up.
"""

from __future__ import annotations


def forms(text: str) -> list[str]:
    """Splits a table whose entries are separated by line breaks or by two spaces."""
    return [form.strip() for line in text.splitlines() for form in line.split("  ") if form.strip()]


LEAVES = {
    "string": forms(r"""
        ""  "a"  "b"  "c"  "ab"  "a-"  "a,b,,c"  "Hello, World"  " x "  "1"  "2"  "007"  "-1.50"
        "1e3"  "0x10"  "true"  "false"  "null"  "a\nb"  "line\n"  "x\r\n"  "\ta"  "é"  "e\u0301"
        "ß"  "İ"  "ǆ"  "日本語"  "👩‍👩‍👧"  "🇩🇪🇫🇷"  "<a&b>"  "a\"b\\"  "$${a}"  "%%{b}"  "a b+c/d?"
        "\u00a0"  "foo_bar.baz"  "yes"  "a/b.txt"  "10"  "9"  "B"  "a: b"  "#"  "a%20b"  "%zz"
    """),
    "number": forms("""
        0  1  2  3  -1  -2  5  7  10  16  100  255  0.5  1.5  -2.5  0.1  0.2  0.3  1.50  1e3  1e-7
        1e21  123456.789  18446744073709551617  9223372036854775807  -9223372036854775808  (1/3)
    """),
    "bool": ["true", "false"],
    "index": forms('0  0  1  1  2  3  -1  "1"  0.5  8'),
    "key": forms('"a"  "a"  "b"  "b"  "c"  ""  1  "é"'),
    "strings": forms("""
        []  ["a"]  ["a", "b"]  ["b", "a", "b", ""]  ["10", "9", "B", "a"]  tolist(["a", "b", "c"])
        var.empty_strings  ["a", null]  tolist(["c"])  ["a", var.string]  [var.secret, "b"]
    """),
    "numbers": forms("[]  [1]  [3, 1, 2]  tolist([1, 2.5])  toset([10, 9, 100])  [1, var.number]"),
    "bools": forms('[]  [true]  [true, false]  [false, var.bool]  [true, null]  ["true"]'),
    "set": forms('toset([])  toset(["a"])  toset(["b", "a", "c"])  toset(["a", var.string])'),
    "map": forms("""
        {}  {a = "x"}  {b = "y", c = "z"}  tomap({a = "1", b = "2"})  tomap({})  {a = null}
        {a = var.string, b = "y"}  tomap({a = var.secret})  {a = "x", a = "y"}
    """),
    "object": forms("""
        {a = "x", b = 1}  {a = "", b = 10}  {a = "y", b = null}  {a = var.string, b = 9}
    """),
    "tuple": forms('[]  ["a", 1]  [1, "a", true]  [1, true]  [null]  [[1], []]  [{}, {a = 1}]'),
    "objects": forms('[]  var.defaulted  [{a = "x", b = 1}, {a = "y", b = 2}]  [{a = 1}, {b = 2}]'),
    "lists": forms('[]  [[]]  [["a"], ["b", "c"]]  [[1, [2]], 3]  tolist([tolist(["a"])])'),
    "multimap": forms('{}  {a = ["x", "y"], b = ["y"]}  {a = []}  {a = [var.string]}  {a = null}'),
    "cidr": forms("""
        "10.0.0.0/16"  "10.1.2.3/24"  "0.0.0.0/0"  "192.168.1.1/32"  "010.0.0.0/8"  "fd00::/56"
        "2001:db8::1/64"  "::/0"  "10.0.0.0"  "10.0.0.0/33"  "10.0.5.1"  "::ffff:10.0.0.0/104"
    """),
    "bits": forms("0  1  2  4  8  8  16  33  64  -1  1.5"),
    "pattern": forms(r"""
        "a"  "[a-z]+"  "(a)(b)?"  "(?P<x>\\w)(?P<y>.)?"  "\\d+"  "^$"  ""  "."  "(?i)h"  "("  "\\s*"
        "(a)|(?P<n>b)"  "\\pL"  "(?s)a.b"  "\\b"  "a*?"  "[[:upper:]]"  "(?m)^."  "(.),(.)"
        "a{2,1}"
    """),
    "search": forms(r"""
        "a"  ""  ","  "/"  "/a|b/"  "/(\\w)(\\w)/"  "/(?P<n>.)$/"  "/(/"  "//"  "/x*/"
    """),
    "replacement": forms('"_"  ""  "$1"  "$2$1"  "$1x"  "$${1}x"  "$n"  "$$"  "$0$0"'),
    "format": forms("""
        "%s"  "%v"  "%#v"  "%q"  "%d"  "%5s|"  "%-5s|"  "%.1s"  "%05d"  "%+d"  "%x"  "%X"  "%o"
        "%b"  "%f"  "%.2f"  "%8.3f"  "%e"  "%E"  "%g"  "%G"  "%t"  "a-%s"  "%%%v"  "%[1]s%[1]q"
        "% d"  "%"  "%z"  "%10v|"  "%#x"  "%.0f"  "%+v"
    """),
    "formats": forms('"%s-%s"  "%v %v"  "%[2]v%[1]v"  "%s=%d"  "%[2]s"  "%q:%.1f"  "%[3]s"'),
    "json": forms(r"""
        "1"  "null"  "[]"  "{}"  "[1, \"a\", null]"  "{\"a\": {\"b\": [true]}}"  "1e400"
        "\"\\u00e9\""  "{\"a\": 1, \"a\": 2}"  "[1,]"  "1 2"  " 0.10 "  ""  "\"\\ud800\""  "-0"
    """),
    "yaml": forms(r"""
        "a: 1"  "- a\n- 2"  "yes"  "010"  "1:30"  "2001-01-02"  "~"  ""  "a: &x [1]\nb: *x"  "0x1F"
        "{a: b, c: [d]}"  "a: |\n x\n y\n"  "a: ["  "1_000"  ".inf"  "!!str 1"  "a\n---\nb"  "1: 2"
        "x: &x {a: 1}\ny: {<<: *x, b: 2}"  "'1'"  "1e3"  "0o17"
    """),
    "csv": forms(r"""
        "a,b\n1,2"  "a\n"  ""  "a,a\n1,2"  "a,b\n1"  "a\n\"x,\"\"y\"\r\n\nz"  "a\nx\"y"
    """),
    "base64": forms(r'""  "YQ=="  "YQ"  "w6k="  "/w=="  "YQBiAA=="  "YW\nJj"  "YR=="'),
    "encoding": forms("""
        "UTF-8"  "UTF-16LE"  "UTF-16BE"  "UTF-16"  "ISO-8859-1"  "windows-1252"  "x"
    """),
    "time": forms("""
        "2024-02-29T23:59:59Z"  "2017-11-22T00:00:00+05:30"  "1999-12-31T12:05:09.5-08:00"
        "0001-01-01T00:00:00Z"  "2023-02-29T00:00:00Z"  "2024-01-01"  "2024-01-01t00:00:00z"
    """),
    "duration": forms('"1h"  "-10m"  "1.5s"  "8760h"  "1h30m"  "0"  "1d"  ""  "500ms"  "+3us"'),
    "layout": forms("""
        "YYYY-MM-DD"  "EEEE, D MMMM YY"  "hh:mm:ss ZZZ"  "H AA aa Z"  "'at' h''m ZZZZZ"
        "EEE MMM ZZZZ"  "YYY"  "'x"  "HH M s"  "x"
    """),
    "path": forms('""  "/"  "a/b.txt"  "/a/b/"  "a/../../b"  "."  "a//b"'),
    "namespace": forms('"dns"  "url"  "oid"  "x500"  "6ba7b810-9dad-11d1-80b4-00c04fd430c8"  "x"'),
    "digits": forms('"10"  "-ff"  "FF"  "zZ"  "+7"  ""  "1_0"  "99999999999999999999"  "1.0"'),
    "base": forms("2  10  10  16  16  36  62  1  63"),
    "template": forms("""
        "x"  "$${a}"  "-$${a}-"  "$${a}$${b}"  "%%{if b != null}$${b}%%{else}-%%{endif}"  "$${"
        "%%{for k, v in a}$${k}=$${v} %%{endfor}"  "$${upper(a)}"  "$${c}"  "$${try(a.b, 0)}"
    """),
}

UNKNOWN = {
    "string": ["var.string", '"p-${var.string}"', '(var.bool ? "a" : "b")', "upper(var.string)"],
    "number": ["var.number", "length(var.strings)", "(var.bool ? 1 : 3)"],
    "index": ["var.number"],
    "bool": ["var.bool", '(var.string == "a")'],
    "bools": ["[var.bool]"],
    "strings": ["var.strings", '(var.bool ? tolist(["a"]) : tolist(["b", "c"]))'],
    "numbers": ["var.numbers"],
    "set": ["var.set"],
    "map": ["var.map"],
    "object": ["var.object"],
    "tuple": ["var.tuple"],
    "objects": ["var.objects"],
    "lists": ["[var.strings]"],
    "multimap": ["{a = var.strings}"],
}

NULL = {
    "string": "tostring(null)",
    "number": "tonumber(null)",
    "bool": "tobool(null)",
    "strings": "var.no_strings",
    "object": "var.no_object",
}

# Kinds that stand for any of several others.
UNIONS = {
    "scalar": ["string", "string", "number", "bool"],
    "sequence": ["strings", "strings", "numbers", "set", "tuple", "objects", "lists"],
    "mapping": ["map", "map", "object", "multimap"],
    "collection": ["sequence", "mapping"],
    "any": ["scalar", "sequence", "mapping"],
}

# The kind of the elements, for the variable of a `for` expression.
ELEMENTS = {
    "strings": "string",
    "numbers": "number",
    "set": "string",
    "map": "string",
    "objects": "object",
    "lists": "strings",
    "multimap": "strings",
    "tuple": "string",
}

RULES = {
    "string": forms("""
        "${@scalar}"  "a-${@scalar}"  "${@string}${@scalar}"  "x${@string}/${@number}y"
        " a ${~ @string ~} b "  "%{if @bool}${@scalar}%{endif}"
        "p%{ if @bool ~} a %{~ else }b%{ endif }"  @strings[@index]  @map[@key]  @map.a  @object.a
        @objects[@index].a  @strings[0]  @tuple[0]  lower(@string)  upper(@string)  title(@string)
        chomp(@string)  strrev(@string)  core::upper(@string)  trimspace(@string)
        trim(@string, @string)  trimprefix(@string, @string)  trimsuffix(@string, @string)
        indent(@@index, @string)  substr(@string, @index, @index)
        replace(@string, @search, @replacement)  regex(@pattern, @string)  join(@string, @strings)
        join(",", @sequence, @strings)  format(@format, @scalar)  format(@format, @any)
        format(@formats, @scalar, @scalar)  format(@formats, @tuple...)  formatdate(@layout, @time)
        timeadd(@time, @duration)  base64encode(@string)  base64decode(@base64)  base64gzip(@string)
        base64gunzip(base64gzip(@string))  base64gunzip(@base64)  base64sha256(@string)
        base64sha512(@string)  md5(@string)  sha1(@string)  sha256(@string)  sha512(@string)
        uuidv5(@namespace, @string)  urlencode(@string)  urldecode(@string)
        rsadecrypt(@base64, @string)  textencodebase64(@string, @encoding)
        textdecodebase64(@base64, @encoding)  jsonencode(@any)  yamlencode(@any)  basename(@path)
        dirname(@path)  cidrhost(@cidr, @number)  cidrnetmask(@cidr)
        cidrsubnet(@cidr, @bits, @index)  tostring(@scalar)  lookup(@map, @key)
        lookup(@map, @key, @string)  element(@strings, @index)  coalesce(@string, @scalar)
        coalesce(@strings...)  one(@strings)  templatestring(@template, {a = @any, b = @scalar})
        templatestring(@template, @mapping)
    """),
    "number": forms("""
        (@number + @number)  (@number - @number)  (@number * @number)  (@number / @number)
        (@number % @number)  (-@number)  (@number + @number * @number)
        (@number - @number - @scalar)  @numbers[@index]  @object.b  abs(@number)  ceil(@number)
        floor(@number)  signum(@number)  log(@number, @number)  pow(@number, @index)
        max(@number, @number)  min(@number, @number, @number)  max(@numbers...)  min(@numbers...)
        sum(@numbers)  parseint(@digits, @base)  length(@string)  length(@collection)
        length(@collection)  index(@strings, @string)  index(@sequence, @any)  tonumber(@scalar)
        timecmp(@time, @time)
    """),
    "bool": forms("""
        (@bool && @bool)  (@bool || @bool)  (@bool && @bool || @bool)  (!@bool)  (@any == @any)
        (@string == @string)  (@number != @number)  (@any != null)  (@strings == @strings)
        (@set == @set)  (@mapping != @mapping)  (@number < @number)  (@number <= @number)
        (@number > @number)  (@number >= @number)  (@number + @number > @number == @bool)  can(@any)
        can(@collection[@key])  alltrue(@bools)  anytrue(@bools)  contains(@strings, @string)
        contains(@sequence, @any)  startswith(@string, @string)  startswith(@string, "p-")
        endswith(@string, @string)  strcontains(@string, @string)  cidrcontains(@cidr, @cidr)
        issensitive(@any)  tobool(@scalar)
    """),
    "strings": forms("""
        [@string]  [@string, @string]  [@string, @scalar, @string]  tolist(@strings)  tolist(@set)
        @objects[*].a  @objects.*.a  @object[*].a  @string[*]  @set[*]  @lists[@index]  @multimap.a
        split(@string, @string)  split(",", @string)  compact(@strings)  concat(@strings, @strings)
        concat(@lists...)  distinct(@strings)  flatten(@lists)  keys(@mapping)  values(@map)
        reverse(@strings)  sort(@strings)  slice(@strings, @index, @index)
        slice(@sequence, 0, @index)  coalescelist(@strings, @strings)
        formatlist(@format, @sequence)  regexall(@pattern, @string)
        formatlist(@formats, @strings, @any)  matchkeys(@strings, @strings, @strings)
        cidrsubnets(@cidr, @bits, @bits, @bits)  cidrsubnets(@cidr, @numbers...)
    """),
    "numbers": forms("""
        [@number, @number]  tolist(@numbers)  toset(@numbers)  @objects[*].b  range(@index)
        range(@index, @number)  range(@number, @index, @number)  concat(@numbers, @numbers)
    """),
    "bools": forms("[@bool]  [@bool, @bool]  tolist([@bool, @bool])  toset([@bool, @bool])"),
    "set": forms("""
        toset(@strings)  toset(@sequence)  setunion(@set, @sequence)
        setintersection(@set, @strings)  setsubtract(@set, @strings)
        setsubtract(@sequence, @sequence)  setunion(@lists...)
    """),
    "map": forms("""
        {a = @string}  {a = @string, b = @scalar}  {(@key) = @string, "c" : @string}
        {"k${@key}" = @string}  tomap(@mapping)  merge(@map, @map)  merge(@mapping, @mapping, @map)
        merge(@objects...)  zipmap(@strings, @strings)  zipmap([@key, @key], [@any, @any])
    """),
    "object": forms("""
        {a = @string, b = @number}  {a = @any, b = @any}  @objects[@index]
        merge(@object, {b = @number})  jsondecode(@json)  yamldecode(@yaml)
        jsondecode(jsonencode(@any))  yamldecode(yamlencode(@any))  lookup(@mapping, @key, @any)
        one(@objects)  element(@objects, @index)
    """),
    "tuple": forms("""
        [@any]  [@any, @any]  [@string, @number]  tolist([@any, @any])  toset([@any, @any])  @any[*]
        concat(@sequence, @sequence)  values(@mapping)  reverse(@sequence)  flatten([@any, @any])
        distinct(@sequence)  coalescelist(@sequence, @sequence)  coalesce(@any, @any)
    """),
    "objects": forms("""
        [@object]  [@object, @object]  tolist(@objects)  toset([@object, @object])  @object[*]
        concat(@objects, @objects)  csvdecode(@csv)
    """),
    "lists": forms("""
        [@strings, @strings]  [@sequence, @any]  tolist(@lists)  chunklist(@sequence, @index)
        setproduct(@sequence, @sequence)  setproduct(@strings, @set)  @lists[*][0]  @lists.*[0]
        @lists[*][*]
    """),
    "multimap": forms("{a = @strings, b = @strings}  transpose(@multimap)  tomap(@multimap)"),
    "index": ["@number"],
    "key": ["@string"],
    "cidr": ["cidrsubnet(@cidr, @bits, @index)", "cidrhost(@cidr, @index)"],
    "base64": ["base64encode(@string)", "textencodebase64(@string, @encoding)"],
    "time": ["timeadd(@time, @duration)"],
}

# Rules for every kind. `@same` has the kind of the result.
GENERIC = forms("""
    (@bool ? @same : @same)  (@bool ? @same : @same)  (@bool ? @same : null)  (@bool ? @any : @same)
    (var.bool ? @same : @same)  try(@same, @same)  try(@any.a, @same)  try(@same)
    nonsensitive(@same)  ephemeralasnull(@same)  [@same, @any][0]  {a = @same, b = @any}.a
    "${@same}"
""")

# `for` expressions and directives by the kind of their result. `SOURCE` is the collection.
LOOPS = {
    "strings": forms("""
        [for VARS in SOURCE : @string]  [for VARS in SOURCE : @string if @bool]
    """),
    "numbers": ["[for VARS in SOURCE : @number]"],
    "bools": ["[for VARS in SOURCE : @bool]"],
    "tuple": ["[for VARS in SOURCE : @any if @bool]"],
    "objects": ["[for VARS in SOURCE : {a = @string, b = @number}]"],
    "map": forms("""
        {for VARS in SOURCE : @string => @string}  {for VARS in SOURCE : @string => @any if @bool}
    """),
    "multimap": ["{for VARS in SOURCE : @key => @string...}"],
    "string": forms("""
        "%{for VARS in SOURCE}${@scalar},%{endfor}"
        "<%{ for VARS in SOURCE ~} ${@string} %{~ endfor }>"
    """),
}

# tofu's console trims the lines of multi-line input, so heredocs are passed in a template.
HEREDOCS = [
    r'jsonencode(templatestring("$${<<E\na $${a}\n b\nE\n}", {a = @scalar}))',
    (
        r'jsonencode(templatestring("$${<<-E\n  a\n    $${a}\n  %%{if b~}\n  b\n  %%{endif~}\n'
        r'  E\n}", {a = @string, b = @bool}))'
    ),
]

# The second family of cases has irregular nested structures, for conversion and unification, and
# strings and numbers that are assembled from fragments, for the parsers inside functions.
TREE_LEAVES = forms("""
    1  2  "a"  "1"  true  null  null  []  {}  tostring(null)  var.string  var.any  var.strings
    var.map  var.object  var.no_object  var.no_strings  var.empty_strings  tomap({})  toset([])
    var.secret
""")
TREES = forms("""
    [@tree]  [@tree]  [@tree, @tree]  {a = @tree}  {a = @tree}  {b = @tree}  {a = @tree, b = @tree}
    tolist([@tree])  toset([@tree])  tomap({a = @tree})
""")
FRAGMENTS = {
    "text": forms(r"""
        a  b  Z  1  0  \u0020  \u0020  \n  \r\n  \t  -  :  #  '  \"  \\  ,  .  _  é  \u0301  ß  ǅ  Σ
        ﬁ  日  😀  \u200d  \u2028  \u0085  \ufeff  \u001b  <  &  %20  +  /  ~  *  [  ?  |
    """),
    "verb": forms(r"""
        %  %  %  %  0  +  -  #  \u0020  3  12  .  .2  [1]  [2]  s  d  v  v  f  g  e  q  x  t
    """),
    "regex": forms(r"""
        a  b  .  .  *  +  ?  |  (a)  (.)  (?:b|1)  (?P<n>.)  [a-z]  [^a]  [\\w-]  \\w  \\W  \\d  \\s
        \\S  \\b  ^  $  {2}  {1,}  {,2}  (?i)  (?m)  (?U)  \\.  \\pL  \\p{Greek}  \\z  \\Q.\\E
        \\x41  é  \\-  ]  \\1
    """),
    "document": forms(r"""
        a  b  1  0  .5  e3  :\u0020  :\u0020  -\u0020  \n  \n  \n\u0020  \u0020  [  ]  {a:\u00201}
        ,  \"  \"x\"  '  #  |\n\u0020  >-\n\u0020  null  true  No  ~  -  _  0x
    """),
    "numeral": forms("0  1  1  5  9  00  123456789  .  .  e  e-  E+  -  +  _  Inf"),
    "clock": forms(r"""
        YYYY  YY  M  MM  MMM  D  DD  EEE  h  hh  H  HH  m  ss  AA  Z  ZZZ  '  -  \u0020  T
    """),
    "interval": forms("1  30  0  .5  -  h  m  s  ms  us  ns  999999"),
}
IRREGULAR = forms("""
    (@bool ? @tree : @tree)  (@bool ? @tree : @tree)  (true ? @tree : @tree)
    (false ? @tree : @tree)  (var.bool ? @tree : @tree)  tolist([@tree, @tree])
    toset([@tree, @tree, @tree])  (@tree == @tree)  tomap({a = @tree, b = @tree})
    concat([@tree], @tree)  concat(tolist([@tree]), tolist([@tree]))  merge({a = @tree}, @tree)
    merge(@tree, @tree)  coalesce(@tree, @tree)  flatten([@tree, @tree])  distinct([@tree, @tree])
    contains([@tree, @tree], @tree)  setunion([@tree], [@tree])  @tree[*].a
    lookup(tomap({a = @tree}), @key, @tree)  lookup({a = @tree}, @key, @tree)  @tree[*][*]
    @tree[@key]  @tree[@index]  jsonencode(@tree)  yamlencode(@tree)  format("%v", @tree)
    length(@tree)  one(@tree)  setproduct([@tree, @tree], @tree)  element([@tree, @tree], @index)
    try(@tree.a[0], @tree)  upper(@text)  lower(@text)  title(@text)  strrev(@text)  length(@text)
    trimspace(@text)  chomp(@text)  trim(@text, @text)  substr(@text, @index, @index)
    split("", @text)  urlencode(@text)  urldecode(@text)  jsonencode(@text)
    jsonencode(yamlencode({(@text) = [@text]}))  sort([@text, @text, @text])
    format("%q|%5s|%.2s", @text, @text, @text)  startswith("${@text}${var.string}", @text)
    format(@verb, @scalar)  format(@verb, @decimal)  regexall(@regex, @text)  regex(@regex, @string)
    replace(@text, "/${@regex}/", @replacement)  yamldecode(@document)  yamldecode(@document)
    jsondecode(@document)  csvdecode(@document)  tonumber(@numeral)  formatdate(@clock, @time)
    timeadd(@time, @interval)  (@decimal * @decimal)  (@decimal / @decimal)  (@decimal % @decimal)
    (@decimal + @decimal == @decimal)  format(@format, @decimal)  pow(@decimal, @number)
    log(@decimal, @decimal)  toset([@decimal, @decimal])  yamlencode(@decimal)  floor(@decimal)
""")
