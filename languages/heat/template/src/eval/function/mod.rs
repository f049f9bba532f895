//! Intrinsic functions of the template language: names, argument validation and evaluation.
//! Operates on values and has no knowledge of source positions.
//!
//! [`apply`] evaluates a function whose arguments are all known. The compiler and the engine both
//! call it, so a result does not depend on when it is computed. Five functions need context beyond
//! their arguments and are implemented elsewhere: the compiler resolves `get_param`, `get_file` and
//! `if`, and the evaluator resolves `get_attr` and `get_resource`.

mod collection;
mod digest;
mod legacy;
mod make_url;
mod path;
mod query;
mod repeat;
pub(crate) mod stack_id;
mod text;

use anneal_definition::budget::{self, ChargeResult};
use anneal_definition::value::{Callee, Value};
use anneal_definition::{Limits, body};

pub(crate) use path::{
    awaited_output, defer_coercion, failure, failure_message, select, select_parameter,
    unknown_output,
};
use text::Strictness;

/// Generates [`Function`] and [`TABLE`] from one row per function: the variant, the name used in
/// templates, the argument validator and the implementation.
macro_rules! functions {
    ($($function:ident = $name:literal, check: $check:expr, compute: $compute:expr;)*) => {
        /// An intrinsic function of the template language.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Function {
            $($function,)*
            /// Placeholder for the stack ID, which is unknown until the stack is created.
            StackId,
        }

        const TABLE: &[FunctionSpec] = &[
            $(FunctionSpec { function: Function::$function, name: $name, check: $check, compute: $compute },)*
        ];
    };
}

struct FunctionSpec {
    function: Function,
    name: &'static str,
    check: fn(&Value) -> Result<(), String>,
    /// The implementation. `None` if the function needs context beyond its arguments or is
    /// unsupported.
    compute: Option<Compute>,
}

type Compute = fn(Value, &Limits) -> Result<Value, String>;

/// Validator for functions whose arguments are validated elsewhere.
const ANY: fn(&Value) -> Result<(), String> = |_| Ok(());

functions! {
    // `get_param` is normally resolved at compile time. If the parameter's value or the path into
    // that value depends on a resource, the call is evaluated during the apply instead. Its first
    // argument is then the value, not the name: `[value, key or index, …]`.
    GetParam = "get_param", check: ANY, compute: Some(|given, _| path::get_deferred_param(&given));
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
    MapMerge = "map_merge", check: collection::check_merge, compute: Some(|given, _| collection::map_merge(given));
    MapReplace = "map_replace", check: collection::check_pair, compute: Some(|given, limits| collection::map_replace(&given, limits));
    ListConcat = "list_concat", check: collection::check_list,
        compute: Some(|given, limits| collection::list_concat(given, false, limits));
    ListConcatUnique = "list_concat_unique", check: collection::check_list,
        compute: Some(|given, limits| collection::list_concat(given, true, limits));
    Filter = "filter", check: collection::check_pair, compute: Some(|given, _| collection::filter(&given));
    Contains = "contains", check: collection::check_pair, compute: Some(|given, _| collection::contains(&given));
    Repeat = "repeat", check: repeat::check, compute: Some(|given, limits| repeat::repeat(&given, limits));
    Digest = "digest", check: digest::check, compute: Some(|given, _| digest::digest(&given));
    Select = "Fn::Select", check: legacy::check_select, compute: Some(|given, limits| legacy::select(&given, limits));
    FindInMap = "Fn::FindInMap", check: legacy::check_find, compute: Some(|given, _| legacy::find_in_map(&given));
    MemberListToMap = "Fn::MemberListToMap", check: legacy::check_members,
        compute: Some(|given, _| legacy::member_list_to_map(&given));
    Yaql = "yaql", check: query::check, compute: Some(|given, limits| query::evaluate(&given, limits));
    ResourceFacade = "resource_facade", check: ANY, compute: None;
}

/// Internal name of [`Function::StackId`] in a compiled body. Templates cannot call it.
const STACK_ID: &str = "stack_id";

/// CloudFormation functions that only the first HOT version supported, each with a hint about its
/// replacement.
const CFN_REPLACEMENTS: &[(&str, &str)] = &[
    ("Ref", "use get_resource or get_param instead"),
    ("Fn::GetAtt", "use get_attr instead"),
    ("Fn::Join", "use list_join instead"),
    ("Fn::Split", "use str_split instead"),
    (
        "Fn::Replace",
        "Fn::Replace takes [params, string]; in HOT, use str_replace instead",
    ),
    ("Fn::If", "use the if function instead"),
    (
        "Fn::Base64",
        "HOT templates do not need Base64 encoding, so pass the string directly",
    ),
    ("Fn::ResourceFacade", "use resource_facade instead"),
    (
        "Fn::GetAZs",
        "availability zones cannot be listed, so specify the zone by name",
    ),
];

impl Function {
    /// Looks up a function by the name used in templates.
    pub fn from_name(name: &str) -> Option<Self> {
        TABLE
            .iter()
            .find(|row| row.name == name)
            .map(|row| row.function)
    }

    /// Looks up a function by its name in a compiled resource or output. Unlike `from_name`, also
    /// accepts the internal function [`Function::StackId`].
    pub fn from_body_name(name: &str) -> Option<Self> {
        if name == STACK_ID {
            Some(Self::StackId)
        } else {
            Self::from_name(name)
        }
    }

    /// Returns the function's table row, or `None` for [`Function::StackId`].
    fn spec(self) -> Option<&'static FunctionSpec> {
        TABLE.iter().find(|row| row.function == self)
    }

    pub fn name(self) -> &'static str {
        self.spec().map_or(STACK_ID, |row| row.name)
    }

    /// Returns the valid keys of the function's argument map, so that the compiler can drop unknown
    /// keys. Empty if no keys are to be dropped, for example because the argument is not a map.
    pub fn argument_keys(self) -> &'static [&'static str] {
        match self {
            Self::StrReplace | Self::StrReplaceStrict | Self::StrReplaceVstrict => {
                &["template", "params"]
            }
            Self::Repeat => &["template", "for_each", "permutations"],
            _ => &[],
        }
    }

    /// Returns `true` if the function substitutes its `params` into a string.
    pub fn interpolates_params(self) -> bool {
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

    /// Returns the date of the HOT version that introduced the function, or `None` if all versions
    /// have the function.
    pub fn first_version(self) -> Option<&'static str> {
        Some(match self {
            Self::Digest | Self::Repeat => "2015-04-30",
            Self::StrSplit => "2015-10-15",
            Self::MapMerge => "2016-04-08",
            Self::If | Self::MapReplace | Self::Yaql => "2016-10-14",
            Self::Filter | Self::StrReplaceStrict => "2017-02-24",
            Self::Contains
            | Self::ListConcat
            | Self::ListConcatUnique
            | Self::MakeUrl
            | Self::StrReplaceVstrict => "2017-09-01",
            _ => return None,
        })
    }

    /// Returns all function names, for "did you mean" suggestions.
    pub fn names() -> impl Iterator<Item = &'static str> {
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
    Function::from_body_name(name).map(Callee::from)
}

/// Returns a hint about the HOT replacement for the CloudFormation function `name`.
pub(crate) fn replacement_hint(name: &str) -> Option<&'static str> {
    match CFN_REPLACEMENTS.iter().find(|(old, _)| *old == name) {
        Some((_, new)) => Some(new),
        None => name
            .starts_with("Fn::")
            .then_some("Heat templates do not support this function"),
    }
}

/// Returns whether `name` is a CloudFormation function that HOT once supported and Heat now
/// rejects. Functions that HOT never had, such as `Fn::If`, do not count, because Heat reads them
/// as ordinary map keys.
pub(crate) fn is_removed(name: &str) -> bool {
    CFN_REPLACEMENTS.iter().any(|(old, _)| *old == name)
        && !["Fn::GetAtt", "Fn::If"].contains(&name)
}

/// Returns the intended function name if `name` is almost certainly a typo. The match is
/// conservative because users may choose arbitrary map keys.
pub(crate) fn suggest_for_typo(name: &str) -> Option<&'static str> {
    /// Minimum name length. Shorter names produce too many false matches.
    const MIN_NAME_LEN: usize = 7;
    /// Function names of at least this length are also suggested at an edit distance of 2. The
    /// first word must then match, so that `cert_file` is not treated as a typo of `get_file`.
    const MIN_LEN_FOR_TWO_EDITS: usize = 9;
    /// Maximum name length. All function names are much shorter.
    const MAX_NAME_LEN: usize = 32;
    if !(MIN_NAME_LEN..=MAX_NAME_LEN).contains(&name.len()) || !name.contains('_') {
        return None;
    }
    Function::names()
        .filter(|known| known.contains('_'))
        .map(|known| (strsim::osa_distance(name, known), known))
        // An edit is a substitution, deletion, insertion or transposition.
        .filter(|(edits, known)| match edits {
            1 => true,
            2 => {
                known.len() >= MIN_LEN_FOR_TWO_EDITS
                    && known.split('_').next() == name.split('_').next()
            }
            _ => false,
        })
        .min()
        .map(|(_, known)| known)
}

/// Validates the structure of a function's arguments. Parts that are not known yet are accepted.
pub(crate) fn validate_arguments(function: Function, arguments: &Value) -> Result<(), String> {
    let hidden = arguments.is_marked();
    let arguments = arguments.unmarked().0;
    if matches!(arguments, Value::Call(_) | Value::Unknown) {
        return Ok(());
    }
    let checked = function.spec().map_or(Ok(()), |row| (row.check)(arguments));
    checked.map_err(|message| {
        if hidden {
            redact_quoted(&message)
        } else {
            message
        }
    })
}

/// Given invalid `arguments`, returns whether Heat would accept the template and fail only when the
/// call is evaluated. `is_computed` must be true if the arguments contain results of other
/// functions.
pub(crate) fn fails_lazily(function: Function, arguments: &Value, is_computed: bool) -> bool {
    match function {
        Function::Yaql => query::is_well_formed(arguments.unmarked().0),
        _ => is_computed,
    }
}

/// Evaluates a function whose arguments are all known.
///
/// Sensitive arguments make the result sensitive. `map_merge` and `list_concat` mark only the
/// affected elements; other functions mark the whole result.
pub(crate) fn apply(
    function: Function,
    mut arguments: Value,
    limits: &Limits,
) -> Result<Value, String> {
    budget::spend_bytes(arguments.weight())?;
    validate_arguments(function, &arguments)?;
    let keeps_marks = matches!(function, Function::MapMerge | Function::ListConcat);
    let sensitive = !keeps_marks && arguments.strip();
    let result = match function.spec().and_then(|row| row.compute) {
        Some(compute) => compute(arguments, limits),
        None => Err(format!(
            "internal error: the function {} was called without access to the stack",
            function.name()
        )),
    };
    match result {
        Ok(value) => Ok(value.marked(sensitive)),
        Err(message) if sensitive => Err(redact_quoted(&message)),
        Err(message) => Err(message),
    }
}

/// Charges the evaluation budget for a function result of `bytes` bytes. `gathered` is the total
/// size of the function results in the current resource so far. Fails if that total no longer fits
/// in the memory budget.
pub(crate) fn charge_result(bytes: usize, gathered: usize) -> ChargeResult {
    /// Number of copies of a function result that are in memory at once: the result itself, a copy
    /// in the enclosing function's result, and a copy in the encoded definition.
    const COPIES: usize = 3;
    budget::spend_bytes(bytes)?;
    budget::probe(gathered.saturating_mul(COPIES))
}

/// Rejects a function result that is nested too deeply. Functions can nest values, and every
/// operation on a value is recursive.
pub(crate) fn check_depth(result: &Value, limits: &Limits) -> Result<(), String> {
    /// Nesting limit for a function's result. Twice the limit for a definition, because an outer
    /// function may select only part of a deep intermediate result.
    const MAX_LEVELS: usize = 256;
    let limit = limits.nesting.max(MAX_LEVELS);
    if body::encoded_depth(result) > limit {
        Err(format!("the result is nested deeper than {limit} levels"))
    } else {
        Ok(())
    }
}

/// Tracks the size of a result that can outgrow its arguments, so that limits are checked before
/// each part is allocated.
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

/// Replaces every double-quoted string in `message` with an ellipsis, so that errors do not leak
/// sensitive values.
fn redact_quoted(message: &str) -> String {
    let mut redacted = String::with_capacity(message.len());
    let (mut quoted, mut escaped) = (false, false);
    for c in message.chars() {
        match c {
            _ if escaped => escaped = false,
            '\\' if quoted => escaped = true,
            '"' => {
                quoted = !quoted;
                redacted.push_str(if quoted { "\"…" } else { "\"" });
            }
            _ if quoted => {}
            _ => redacted.push(c),
        }
    }
    redacted
}

#[cfg(test)]
mod tests;
