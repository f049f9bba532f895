//! The functions of the template language: their names, the form of their arguments, and what they compute. Knows values,
//! not where they are written.
//!
//! [`apply`] computes a function whose arguments are all known; both the compiler and the engine use it,
//! so a value is the same whenever it is computed. Five functions are only named here, because they look
//! beyond their arguments: `get_param`, `get_file` and `if` are the compiler's, `get_attr` and `get_resource`
//! the evaluation's.

mod collection;
mod digest;
mod make_url;
mod older;
mod path;
mod query;
mod repeat;
mod text;

use anneal_definition::budget::{self, Charged};
use anneal_definition::value::{Callee, Value};
use anneal_definition::{Limits, body};

pub(crate) use path::{of_kind, select, select_parameter};
use text::Strictness;

/// Makes [`Function`] and [`TABLE`] of a row for each function: what it is called here and in templates, what checks the
/// form of its arguments, and what computes it once they are known.
macro_rules! functions {
    ($($function:ident = $name:literal, check: $check:expr, compute: $compute:expr;)*) => {
        /// Every function there is a word for.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum Function {
            $($function,)*
            /// The id of the stack, which does not exist before the stack does.
            StackId,
        }

        const TABLE: &[Row] = &[
            $(Row { function: Function::$function, name: $name, check: $check, compute: $compute },)*
        ];
    };
}

struct Row {
    function: Function,
    name: &'static str,
    check: fn(&Value) -> Result<(), String>,
    /// None if that takes more than its arguments, or if it is refused.
    compute: Option<Compute>,
}

type Compute = fn(Value, &Limits) -> Result<Value, String>;

/// The check of functions whose arguments are not checked here.
const ANY: fn(&Value) -> Result<(), String> = |_| Ok(());

functions! {
    // What is left to an engine is the way into a value that a resource gives: `[value, key or index, …]`.
    GetParam = "get_param", check: ANY, compute: Some(|given, _| path::into(&given));
    GetFile = "get_file", check: ANY, compute: None;
    If = "if", check: ANY, compute: None;
    GetResource = "get_resource", check: ANY, compute: None;
    GetAttr = "get_attr", check: ANY, compute: None;
    StrReplace = "str_replace", check: text::check_replace,
        compute: Some(|given, limits| text::replace(&given, Strictness::Lenient, limits));
    StrReplaceStrict = "str_replace_strict", check: text::check_replace,
        compute: Some(|given, limits| text::replace(&given, Strictness::EveryKey, limits));
    StrReplaceVstrict = "str_replace_vstrict", check: text::check_replace,
        compute: Some(|given, limits| text::replace(&given, Strictness::EveryKeyAndValue, limits));
    ListJoin = "list_join", check: text::check_join, compute: Some(|given, limits| text::join(&given, limits));
    StrSplit = "str_split", check: text::check_split, compute: Some(|given, limits| text::split(&given, limits));
    MakeUrl = "make_url", check: make_url::check, compute: Some(|given, _| make_url::make_url(&given));
    MapMerge = "map_merge", check: collection::check_list, compute: Some(|given, _| collection::map_merge(given));
    MapReplace = "map_replace", check: collection::check_two, compute: Some(|given, limits| collection::map_replace(&given, limits));
    ListConcat = "list_concat", check: collection::check_list,
        compute: Some(|given, limits| collection::list_concat(given, false, limits));
    ListConcatUnique = "list_concat_unique", check: collection::check_list,
        compute: Some(|given, limits| collection::list_concat(given, true, limits));
    Filter = "filter", check: collection::check_two, compute: Some(|given, _| collection::filter(&given));
    Contains = "contains", check: collection::check_two, compute: Some(|given, _| collection::contains(&given));
    Repeat = "repeat", check: repeat::check, compute: Some(|given, limits| repeat::repeat(&given, limits));
    Digest = "digest", check: digest::check, compute: Some(|given, _| digest::digest(&given));
    Select = "Fn::Select", check: older::check_select, compute: Some(|given, limits| older::select(&given, limits));
    FindInMap = "Fn::FindInMap", check: older::check_find, compute: Some(|given, _| older::find_in_map(&given));
    MemberListToMap = "Fn::MemberListToMap", check: older::check_members,
        compute: Some(|given, _| older::member_list_to_map(&given));
    Yaql = "yaql", check: query::check, compute: Some(|given, limits| query::evaluate(&given, limits));
    ResourceFacade = "resource_facade", check: ANY, compute: None;
}

/// How the id of the stack is called inside a body. Not a word of the language.
const STACK_ID: &str = "stack_id";

/// CloudFormation's functions, which the first version of the language had, and what there is instead.
const REPLACED: &[(&str, &str)] = &[
    ("Ref", "HOT has get_resource or get_param"),
    ("Fn::GetAtt", "HOT has get_attr"),
    ("Fn::Join", "HOT has list_join"),
    ("Fn::Split", "HOT has str_split"),
    (
        "Fn::Replace",
        "it takes [params, text], and HOT has str_replace",
    ),
    ("Fn::If", "HOT has if"),
    ("Fn::Base64", "HOT takes the text as it is"),
    ("Fn::ResourceFacade", "HOT has resource_facade"),
    (
        "Fn::GetAZs",
        "the zones of a cloud are not known here: name the one that is meant",
    ),
];

impl Function {
    /// The function that a template calls by this name.
    pub(crate) fn named(name: &str) -> Option<Self> {
        TABLE
            .iter()
            .find(|row| row.name == name)
            .map(|row| row.function)
    }

    /// The function that a body calls by this name.
    pub(crate) fn in_body(name: &str) -> Option<Self> {
        if name == STACK_ID {
            Some(Self::StackId)
        } else {
            Self::named(name)
        }
    }

    /// None for the id of the stack.
    fn row(self) -> Option<&'static Row> {
        TABLE.iter().find(|row| row.function == self)
    }

    pub(crate) fn name(self) -> &'static str {
        self.row().map_or(STACK_ID, |row| row.name)
    }

    /// The keys of the map that it takes; none if it takes something else, or any.
    pub(crate) fn keys(self) -> &'static [&'static str] {
        match self {
            Self::StrReplace | Self::StrReplaceStrict | Self::StrReplaceVstrict => {
                &["template", "params"]
            }
            Self::Repeat => &["template", "for_each", "permutations"],
            _ => &[],
        }
    }

    /// Whether its params are put into a text.
    pub(crate) fn makes_text_of_params(self) -> bool {
        matches!(
            self,
            Self::StrReplace | Self::StrReplaceStrict | Self::StrReplaceVstrict
        )
    }

    /// Returns the arguments in which the order of keys is significant.
    fn ordered_arguments(self) -> &'static [&'static str] {
        match self {
            Self::Repeat => &["for_each"],
            Self::MakeUrl => &["query"],
            _ => &[],
        }
    }

    /// All names, for suggestions.
    pub(crate) fn names() -> impl Iterator<Item = &'static str> {
        TABLE.iter().map(|row| row.name)
    }
}

impl From<Function> for Callee {
    fn from(function: Function) -> Self {
        Self {
            name: function.name(),
            ordered_arguments: function.ordered_arguments(),
        }
    }
}

/// Resolves the function names in a body that was compiled from HOT.
pub(crate) fn resolve(name: &str) -> Option<Callee> {
    Function::in_body(name).map(Callee::from)
}

/// What there is instead of one of CloudFormation's functions.
pub(crate) fn replaced_by(name: &str) -> Option<&'static str> {
    match REPLACED.iter().find(|(old, _)| *old == name) {
        Some((_, new)) => Some(new),
        None => name
            .starts_with("Fn::")
            .then_some("neither Heat nor HOT has it"),
    }
}

/// The nearest function, if `name` can hardly be meant as anything else: map keys are the user's to choose.
pub(crate) fn misspelt(name: &str) -> Option<&'static str> {
    /// A short word is near to too many.
    const LETTERS: usize = 7;
    /// From this length on two slips are one mistake, if the first word is right: `cert_file` is not meant as `get_file`.
    const LETTERS_FOR_TWO: usize = 9;
    /// No function has a name that is nearly this long.
    const MAX_LETTERS: usize = 32;
    if !(LETTERS..=MAX_LETTERS).contains(&name.len()) || !name.contains('_') {
        return None;
    }
    Function::names()
        .filter(|known| known.contains('_'))
        .map(|known| (strsim::osa_distance(name, known), known))
        // Letters that are wrong, missing, too many or swapped.
        .filter(|(slips, known)| match slips {
            1 => true,
            2 => {
                known.len() >= LETTERS_FOR_TWO && known.split('_').next() == name.split('_').next()
            }
            _ => false,
        })
        .min()
        .map(|(_, known)| known)
}

/// Whether the arguments have the form the function takes, as far as they are known.
pub(crate) fn check_form(function: Function, arguments: &Value) -> Result<(), String> {
    let hidden = arguments.is_marked();
    let arguments = arguments.unmarked().0;
    if matches!(arguments, Value::Call(_) | Value::Unknown) {
        return Ok(());
    }
    let checked = function.row().map_or(Ok(()), |row| (row.check)(arguments));
    checked.map_err(|message| {
        if hidden {
            without_quoted(&message)
        } else {
            message
        }
    })
}

/// Computes a function whose arguments are all known. What is secret in them makes the result secret, as
/// narrowly as the function allows.
pub(crate) fn apply(
    function: Function,
    mut arguments: Value,
    limits: &Limits,
) -> Result<Value, String> {
    budget::spend_bytes(arguments.weight())?;
    check_form(function, &arguments)?;
    let keeps_marks = matches!(function, Function::MapMerge | Function::ListConcat);
    let sensitive = !keeps_marks && arguments.strip();
    let result = match function.row().and_then(|row| row.compute) {
        Some(compute) => compute(arguments, limits),
        None => Err(format!(
            "{} cannot be computed from its arguments alone",
            function.name()
        )),
    };
    match result {
        Ok(value) => Ok(value.marked(sensitive)),
        Err(message) if sensitive => Err(without_quoted(&message)),
        Err(message) => Err(message),
    }
}

/// Charges a function result of `bytes`. `gathered` is the size of all results in the definition.
pub(crate) fn charge_result(bytes: usize, gathered: usize) -> Charged {
    /// Each result is also copied into the enclosing function's result and the encoded definition.
    const COPIES: usize = 3;
    budget::spend_bytes(bytes)?;
    budget::probe(gathered.saturating_mul(COPIES))
}

/// Rejects a function result that is nested too deeply. Functions can nest values, and every
/// operation on a value is recursive.
pub(crate) fn check_depth(result: &Value, limits: &Limits) -> Result<(), String> {
    /// Twice the depth of a definition, because an outer function may select a part of the result.
    const MAX_LEVELS: usize = 256;
    let limit = limits.nesting.max(MAX_LEVELS);
    match body::levels(result) > limit {
        true => Err(format!("the result is nested deeper than {limit} levels")),
        false => Ok(()),
    }
}

/// Accounts for a result that can be larger than the arguments, before its parts are allocated.
struct ResultSize {
    bytes: usize,
    limit: usize,
}

impl ResultSize {
    fn new(limits: &Limits) -> Self {
        Self {
            bytes: 0,
            limit: limits.gathered_bytes,
        }
    }

    fn add(&mut self, bytes: usize) -> Result<(), String> {
        self.bytes = self.bytes.saturating_add(bytes);
        if self.bytes > self.limit {
            return Err(format!("the result is larger than {} bytes", self.limit));
        }
        budget::spend_bytes(bytes)?;
        Ok(budget::probe(self.bytes)?)
    }
}

/// A message without what it quotes: of hidden values nothing is shown.
fn without_quoted(message: &str) -> String {
    let mut shown = String::with_capacity(message.len());
    let (mut quoted, mut escaped) = (false, false);
    for c in message.chars() {
        match c {
            _ if escaped => escaped = false,
            '\\' if quoted => escaped = true,
            '"' => {
                quoted = !quoted;
                shown.push_str(if quoted { "\"…" } else { "\"" });
            }
            _ if quoted => {}
            _ => shown.push(c),
        }
    }
    shown
}

#[cfg(test)]
mod tests;
