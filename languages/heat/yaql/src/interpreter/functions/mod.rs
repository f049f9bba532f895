//! YAQL's built-in functions and operators. `TABLE` lists all functions.

mod collections;
mod numbers;
mod queries;
mod text;

use anneal_definition::budget::KEYS_PER_STEP;

use super::evaluator::{Evaluator, Scope};
use super::item::{Collection, Item, Map, Shape};
use super::parser::{Node, NodeKind};
use super::{YaqlError, YaqlResult};

pub(super) use numbers::apply_operator;

/// The syntax used to call a function.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum CallKind {
    /// Function syntax: `name(a)`.
    Builtin,
    /// Method syntax: `a.name()`.
    Method,
}

impl CallKind {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Builtin => "function",
            Self::Method => "method",
        }
    }

    pub(super) fn other(self) -> Self {
        match self {
            Self::Builtin => Self::Method,
            Self::Method => Self::Builtin,
        }
    }
}

/// A built-in function: its allowed call syntaxes, its minimum and maximum argument count
/// (including the receiver), and its implementation.
pub(super) struct Builtin {
    name: &'static str,
    kinds: &'static [CallKind],
    arity: (usize, usize),
    run: Implementation,
}

enum Implementation {
    Native(fn(&mut Call<'_, '_>) -> YaqlResult<Item>),
    Unsupported(&'static str),
}

const FUNCTION: &[CallKind] = &[CallKind::Builtin];
const METHOD: &[CallKind] = &[CallKind::Method];
const BOTH: &[CallKind] = &[CallKind::Builtin, CallKind::Method];
const VARIADIC: usize = usize::MAX;

const fn builtin(
    name: &'static str,
    kinds: &'static [CallKind],
    min_args: usize,
    max_args: usize,
    run: fn(&mut Call<'_, '_>) -> YaqlResult<Item>,
) -> Builtin {
    Builtin {
        name,
        kinds,
        arity: (min_args, max_args),
        run: Implementation::Native(run),
    }
}

const fn unsupported(
    name: &'static str,
    kinds: &'static [CallKind],
    reason: &'static str,
) -> Builtin {
    Builtin {
        name,
        kinds,
        arity: (0, VARIADIC),
        run: Implementation::Unsupported(reason),
    }
}

const NONDETERMINISTIC: &str = "the function's result is not deterministic";
const NO_DATETIME: &str = "date and time values are not implemented";
const INFINITE: &str = "the function produces an infinite sequence";

const TABLE: &[Builtin] = &[
    // Control flow and type checks.
    builtin("coalesce", FUNCTION, 0, VARIADIC, queries::coalesce),
    builtin("switch", FUNCTION, 0, VARIADIC, queries::switch),
    builtin("selectCase", FUNCTION, 0, VARIADIC, queries::select_case),
    builtin("switchCase", METHOD, 1, VARIADIC, queries::switch_case),
    builtin("assert", METHOD, 2, 3, queries::assert),
    builtin("let", FUNCTION, 0, VARIADIC, queries::only_before_arrow),
    builtin("with", FUNCTION, 0, VARIADIC, queries::only_before_arrow),
    builtin("unpack", METHOD, 1, VARIADIC, queries::only_before_arrow),
    builtin("bool", FUNCTION, 1, 1, |call| {
        Ok(Item::Bool(call.value(0)?.is_truthy()))
    }),
    builtin("isBoolean", FUNCTION, 1, 1, |call| {
        call.test_argument(|item| matches!(item, Item::Bool(_)))
    }),
    builtin("isString", FUNCTION, 1, 1, |call| {
        call.test_argument(|item| matches!(item, Item::Text(_)))
    }),
    builtin("isInteger", FUNCTION, 1, 1, |call| {
        call.test_argument(|item| matches!(item, Item::Int(_)))
    }),
    builtin("isNumber", FUNCTION, 1, 1, |call| {
        call.test_argument(|item| item.as_float().is_some())
    }),
    builtin("isDict", FUNCTION, 1, 1, |call| {
        call.test_argument(|item| matches!(item, Item::Map(_)))
    }),
    builtin("isList", FUNCTION, 1, 1, |call| {
        call.test_argument(
            |item| matches!(item, Item::Collection(collection) if collection.shape == Shape::List),
        )
    }),
    builtin("isSet", FUNCTION, 1, 1, |call| {
        call.test_argument(
            |item| matches!(item, Item::Collection(collection) if collection.shape == Shape::Set),
        )
    }),
    builtin("isIterable", FUNCTION, 1, 1, |call| {
        call.test_argument(|item| matches!(item, Item::Collection(_)))
    }),
    builtin("isRegex", FUNCTION, 1, 1, |call| {
        call.test_argument(|item| matches!(item, Item::Pattern(_)))
    }),
    // Queries over collection items.
    builtin("where", METHOD, 2, 2, queries::filter),
    builtin("filter", METHOD, 2, 2, queries::filter),
    builtin("select", METHOD, 2, 2, queries::select),
    builtin("map", METHOD, 2, 2, queries::select),
    builtin("selectMany", METHOD, 2, 2, queries::select_many),
    builtin("skip", METHOD, 2, 2, queries::skip),
    builtin("limit", METHOD, 2, 2, queries::limit),
    builtin("take", METHOD, 2, 2, queries::limit),
    builtin("takeWhile", METHOD, 2, 2, queries::take_while),
    builtin("skipWhile", METHOD, 2, 2, queries::skip_while),
    builtin("first", METHOD, 1, 2, queries::first),
    builtin("last", METHOD, 1, 2, queries::last),
    builtin("single", METHOD, 1, 1, queries::single),
    builtin("any", BOTH, 1, 2, queries::any),
    builtin("all", BOTH, 1, 2, queries::all),
    builtin("distinct", BOTH, 1, 2, queries::distinct),
    builtin("orderBy", METHOD, 2, 2, |call| {
        queries::order_by(call, true)
    }),
    builtin("orderByDescending", METHOD, 2, 2, |call| {
        queries::order_by(call, false)
    }),
    builtin("thenBy", METHOD, 2, 2, |call| queries::then_by(call, true)),
    builtin("thenByDescending", METHOD, 2, 2, |call| {
        queries::then_by(call, false)
    }),
    builtin("groupBy", METHOD, 2, 4, queries::group_by),
    builtin("aggregate", METHOD, 2, 3, queries::aggregate),
    builtin("reduce", METHOD, 2, 3, queries::aggregate),
    builtin("accumulate", METHOD, 2, 3, queries::accumulate),
    builtin("sum", METHOD, 1, 2, queries::sum),
    builtin("max", BOTH, 1, 2, queries::max),
    builtin("min", BOTH, 1, 2, queries::min),
    builtin("zip", METHOD, 1, VARIADIC, queries::zip),
    builtin("zipLongest", METHOD, 1, VARIADIC, queries::zip_longest),
    builtin("join", METHOD, 2, 4, queries::join),
    builtin("indexWhere", METHOD, 2, 2, queries::index_where),
    builtin("lastIndexWhere", METHOD, 2, 2, queries::last_index_where),
    builtin("splitWhere", METHOD, 2, 2, queries::split_where),
    builtin("sliceWhere", METHOD, 2, 2, queries::slice_where),
    // Operations on lists, sets and maps.
    builtin("list", FUNCTION, 0, VARIADIC, collections::list),
    builtin("toList", METHOD, 1, 1, collections::to_list),
    builtin("memorize", METHOD, 1, 1, collections::to_list),
    builtin("set", FUNCTION, 0, VARIADIC, collections::set),
    builtin("toSet", METHOD, 1, 1, collections::to_set),
    builtin("dict", FUNCTION, 0, VARIADIC, collections::dict),
    builtin("toDict", METHOD, 2, 3, collections::to_dict),
    builtin("len", BOTH, 1, 1, collections::len),
    builtin("count", METHOD, 1, 1, collections::len),
    builtin("flatten", METHOD, 1, 1, collections::flatten),
    builtin("append", BOTH, 1, VARIADIC, collections::append),
    builtin("concat", BOTH, 1, VARIADIC, collections::concat),
    builtin("enumerate", BOTH, 1, 2, collections::enumerate),
    builtin("reverse", METHOD, 1, 1, collections::reverse),
    builtin("repeat", METHOD, 1, 2, collections::repeat),
    builtin("range", FUNCTION, 1, 3, collections::range),
    builtin("slice", METHOD, 2, 2, collections::slice),
    builtin("splitAt", METHOD, 2, 2, collections::split_at),
    builtin(
        "defaultIfEmpty",
        METHOD,
        2,
        2,
        collections::default_if_empty,
    ),
    builtin("contains", METHOD, 2, 2, collections::contains),
    builtin("insert", METHOD, 3, 3, collections::insert),
    builtin("insertMany", METHOD, 3, 3, collections::insert_many),
    builtin("delete", METHOD, 1, VARIADIC, collections::delete),
    builtin("deleteAll", METHOD, 2, 2, collections::delete_all),
    builtin("replaceMany", METHOD, 3, 4, collections::replace_many),
    builtin("get", METHOD, 2, 3, collections::get),
    builtin("set", METHOD, 2, VARIADIC, collections::set_keys),
    builtin("keys", METHOD, 1, 1, collections::keys),
    builtin("values", METHOD, 1, 1, collections::values),
    builtin("items", METHOD, 1, 1, collections::items),
    builtin("containsKey", METHOD, 2, 2, collections::contains_key),
    builtin("containsValue", METHOD, 2, 2, collections::contains_value),
    builtin("mergeWith", METHOD, 2, 5, collections::merge_with),
    builtin("union", METHOD, 2, 2, collections::union),
    builtin("intersect", METHOD, 2, 2, collections::intersect),
    builtin("difference", METHOD, 2, 2, collections::difference),
    builtin(
        "symmetricDifference",
        METHOD,
        2,
        2,
        collections::symmetric_difference,
    ),
    builtin("add", METHOD, 1, VARIADIC, collections::add),
    builtin("remove", METHOD, 1, VARIADIC, collections::remove),
    // Strings and regular expressions.
    builtin("str", FUNCTION, 1, 1, text::str),
    builtin("toUpper", METHOD, 1, 1, text::to_upper),
    builtin("toLower", METHOD, 1, 1, text::to_lower),
    builtin("split", METHOD, 1, 3, text::split),
    builtin("rightSplit", METHOD, 1, 3, text::right_split),
    builtin("trim", METHOD, 1, 2, text::trim),
    builtin("trimLeft", METHOD, 1, 2, text::trim_left),
    builtin("trimRight", METHOD, 1, 2, text::trim_right),
    builtin("norm", BOTH, 1, 2, text::norm),
    builtin("isEmpty", BOTH, 1, 3, text::is_empty),
    builtin("replace", METHOD, 2, 4, text::replace),
    builtin("substring", METHOD, 2, 3, text::substring),
    builtin("indexOf", METHOD, 2, 4, text::index_of),
    builtin("lastIndexOf", METHOD, 2, 4, text::last_index_of),
    builtin("toCharArray", METHOD, 1, 1, text::to_char_array),
    builtin("startsWith", METHOD, 1, VARIADIC, text::starts_with),
    builtin("endsWith", METHOD, 1, VARIADIC, text::ends_with),
    builtin("regex", FUNCTION, 1, 4, text::regex),
    builtin("escapeRegex", FUNCTION, 1, 1, text::escape_regex),
    builtin("matches", METHOD, 2, 2, text::matches),
    builtin("search", METHOD, 2, 3, text::search),
    builtin("searchAll", METHOD, 2, 3, text::search_all),
    builtin("replaceBy", METHOD, 3, 4, text::replace_by),
    builtin("hex", FUNCTION, 1, 1, numbers::hex),
    // Numeric functions.
    builtin("int", FUNCTION, 1, 1, numbers::int),
    builtin("float", FUNCTION, 1, 1, numbers::float),
    builtin("abs", FUNCTION, 1, 1, numbers::abs),
    builtin("sign", FUNCTION, 1, 1, numbers::sign),
    builtin("round", FUNCTION, 1, 2, numbers::round),
    builtin("pow", FUNCTION, 2, 3, numbers::pow),
    builtin("bitwiseAnd", FUNCTION, 2, 2, numbers::bitwise_and),
    builtin("bitwiseOr", FUNCTION, 2, 2, numbers::bitwise_or),
    builtin("bitwiseXor", FUNCTION, 2, 2, numbers::bitwise_xor),
    builtin("bitwiseNot", FUNCTION, 1, 1, numbers::bitwise_not),
    builtin("shiftBitsLeft", FUNCTION, 2, 2, numbers::shift_bits_left),
    builtin("shiftBitsRight", FUNCTION, 2, 2, numbers::shift_bits_right),
    // Unsupported functions, with the reason reported to the user.
    unsupported("random", FUNCTION, NONDETERMINISTIC),
    unsupported("now", FUNCTION, NONDETERMINISTIC),
    unsupported("datetime", FUNCTION, NO_DATETIME),
    unsupported("timespan", FUNCTION, NO_DATETIME),
    unsupported("sequence", FUNCTION, INFINITE),
    unsupported("cycle", METHOD, INFINITE),
    unsupported(
        "def",
        FUNCTION,
        "user-defined functions are not implemented",
    ),
    unsupported(
        "lambda",
        FUNCTION,
        "user-defined functions are not implemented",
    ),
    unsupported("generate", FUNCTION, "use range and select instead"),
    unsupported("generateMany", FUNCTION, "use range and selectMany instead"),
];

pub(super) fn find(name: &str, kind: CallKind) -> Option<&'static Builtin> {
    TABLE
        .iter()
        .find(|function| function.name == name && function.kinds.contains(&kind))
}

/// Returns the names of all functions callable as `kind`, for "did you mean" suggestions.
pub(super) fn names(kind: CallKind) -> impl Iterator<Item = &'static str> {
    let of_kind = TABLE
        .iter()
        .filter(move |function| function.kinds.contains(&kind));
    of_kind.map(|function| function.name)
}

impl Builtin {
    pub(super) fn unsupported_reason(&self) -> Option<&'static str> {
        match self.run {
            Implementation::Native(_) => None,
            Implementation::Unsupported(reason) => Some(reason),
        }
    }

    pub(super) fn accepts_arity(&self, arguments: usize) -> bool {
        (self.arity.0..=self.arity.1).contains(&arguments)
    }

    pub(super) fn run(&self, call: &mut Call<'_, '_>) -> YaqlResult<Item> {
        match self.run {
            Implementation::Native(run) => run(call),
            Implementation::Unsupported(reason) => Err(reason.into()),
        }
    }
}

/// A function call being evaluated. Arguments are indexed from 0, and a method's receiver is
/// argument 0.
pub(super) struct Call<'c, 'l> {
    pub(super) evaluator: &'c mut Evaluator<'l>,
    pub(super) receiver: Option<Item>,
    pub(super) arguments: &'c [Node],
    pub(super) scope: &'c Scope,
}

impl<'c> Call<'c, '_> {
    fn count(&self) -> usize {
        self.arguments.len() + usize::from(self.receiver.is_some())
    }

    /// Returns the unevaluated argument that was passed by name (`name => …`) or at position
    /// `index`.
    fn node(&self, index: usize, name: &str) -> Option<&'c Node> {
        let named = self.arguments.iter().find_map(|node| match &node.kind {
            NodeKind::Pair(key, value) => match &key.kind {
                NodeKind::Word(_, word) if word == name => Some(&**value),
                _ => None,
            },
            _ => None,
        });
        let at = index.checked_sub(usize::from(self.receiver.is_some()))?;
        let positional = self.arguments.get(at);
        named.or(positional.filter(|node| !matches!(node.kind, NodeKind::Pair(..))))
    }

    /// Evaluates a required argument.
    fn value(&mut self, index: usize) -> YaqlResult<Item> {
        if let (0, Some(receiver)) = (index, &self.receiver) {
            return Ok(receiver.clone());
        }
        match self.node(index, "") {
            Some(node) => self.evaluator.evaluate(node, self.scope),
            None => Err(format!("argument {} is missing", index + 1).into()),
        }
    }

    /// Evaluates an optional argument.
    fn optional(&mut self, index: usize, name: &str) -> YaqlResult<Option<Item>> {
        let node = self.node(index, name);
        node.map(|node| self.evaluator.evaluate(node, self.scope))
            .transpose()
    }

    /// Evaluates all arguments from position `index` onwards.
    fn rest(&mut self, index: usize) -> YaqlResult<Vec<Item>> {
        // Charge the evaluation budget a quadratic cost, because each call of `value` below scans
        // all arguments for a matching name.
        let count = self.count();
        self.evaluator.charge(count * count / KEYS_PER_STEP)?;
        (index..count).map(|at| self.value(at)).collect()
    }

    /// Evaluates the lambda argument `node` with `values` as its parameters.
    fn apply(&mut self, node: &Node, values: impl IntoIterator<Item = Item>) -> YaqlResult<Item> {
        self.evaluator.apply(node, self.scope, values)
    }

    /// Returns a required lambda argument without evaluating it.
    fn lambda(&self, index: usize) -> YaqlResult<&'c Node> {
        let node = self.node(index, "");
        node.ok_or_else(|| format!("argument {} is missing", index + 1).into())
    }

    fn test_argument(&mut self, predicate: fn(&Item) -> bool) -> YaqlResult<Item> {
        Ok(Item::Bool(predicate(&self.value(0)?)))
    }

    fn collection(&mut self, index: usize) -> YaqlResult<std::rc::Rc<Collection>> {
        match self.value(index)? {
            Item::Collection(collection) => {
                // Charge for the list's length, because many functions copy or scan the whole list
                // even if their result is short.
                self.evaluator
                    .charge(collection.items.len() / KEYS_PER_STEP)?;
                Ok(collection)
            }
            other => Err(type_error("expected a list", &other)),
        }
    }

    fn map(&mut self, index: usize) -> YaqlResult<std::rc::Rc<Map>> {
        match self.value(index)? {
            Item::Map(map) => Ok(map),
            other => Err(type_error("expected a map", &other)),
        }
    }

    fn text(&mut self, index: usize) -> YaqlResult<std::rc::Rc<str>> {
        match self.value(index)? {
            Item::Text(text) => Ok(text),
            other => Err(type_error("expected a string", &other)),
        }
    }

    fn integer(&mut self, index: usize) -> YaqlResult<i128> {
        match self.value(index)? {
            Item::Int(number) => Ok(number),
            other => Err(type_error("expected an integer", &other)),
        }
    }

    /// Evaluates an optional integer argument.
    fn optional_integer(&mut self, index: usize, name: &str) -> YaqlResult<Option<i128>> {
        match self.optional(index, name)? {
            None => Ok(None),
            Some(Item::Int(number)) => Ok(Some(number)),
            Some(other) => Err(type_error("expected an integer", &other)),
        }
    }

    fn sequence(&mut self, items: Vec<Item>) -> YaqlResult<Item> {
        self.evaluator.collection(Shape::Sequence, items)
    }

    fn list(&mut self, items: Vec<Item>) -> YaqlResult<Item> {
        self.evaluator.collection(Shape::List, items)
    }
}

fn type_error(expected: &str, actual: &Item) -> YaqlError {
    format!("{expected}, found {}", actual.describe_type()).into()
}
