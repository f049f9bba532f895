//! What the functions and operators of the language do. `TABLE` lists them.

mod collections;
mod numbers;
mod queries;
mod text;

use anneal_definition::budget::KEYS_PER_STEP;

use super::evaluator::{Evaluator, Scope};
use super::item::{Item, Many, Map, Shape};
use super::parser::{Node, NodeKind};
use super::{Failure, Outcome};

pub(super) use numbers::operate;

/// How a function is called.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum CallKind {
    /// `name(a)`
    Function,
    /// `a.name()`
    Method,
}

impl CallKind {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Function => "function",
            Self::Method => "method",
        }
    }

    pub(super) fn other(self) -> Self {
        match self {
            Self::Function => Self::Method,
            Self::Method => Self::Function,
        }
    }
}

/// A function: how it may be called, how many arguments it takes at least and at most (what stands before the point is
/// one of them), and what it does.
pub(super) struct Function {
    name: &'static str,
    kinds: &'static [CallKind],
    arguments: (usize, usize),
    run: Run,
}

enum Run {
    By(fn(&mut Call<'_, '_>) -> Outcome<Item>),
    Refused(&'static str),
}

const FUNCTION: &[CallKind] = &[CallKind::Function];
const METHOD: &[CallKind] = &[CallKind::Method];
const BOTH: &[CallKind] = &[CallKind::Function, CallKind::Method];
const ANY: usize = usize::MAX;

const fn row(
    name: &'static str,
    kinds: &'static [CallKind],
    least: usize,
    most: usize,
    run: fn(&mut Call<'_, '_>) -> Outcome<Item>,
) -> Function {
    Function {
        name,
        kinds,
        arguments: (least, most),
        run: Run::By(run),
    }
}

const fn refused(name: &'static str, kinds: &'static [CallKind], why: &'static str) -> Function {
    Function {
        name,
        kinds,
        arguments: (0, ANY),
        run: Run::Refused(why),
    }
}

const CHANCE: &str = "it would give another value each time";
const TIME: &str = "there are no dates here";
const ENDLESS: &str = "what it gives has no end";

const TABLE: &[Function] = &[
    // Whatever there is.
    row("coalesce", FUNCTION, 0, ANY, queries::coalesce),
    row("switch", FUNCTION, 0, ANY, queries::switch),
    row("selectCase", FUNCTION, 0, ANY, queries::select_case),
    row("switchCase", METHOD, 1, ANY, queries::switch_case),
    row("assert", METHOD, 2, 3, queries::assert),
    row("let", FUNCTION, 0, ANY, queries::only_before_arrow),
    row("with", FUNCTION, 0, ANY, queries::only_before_arrow),
    row("unpack", METHOD, 1, ANY, queries::only_before_arrow),
    row("bool", FUNCTION, 1, 1, |call| {
        Ok(Item::Bool(call.value(0)?.holds()))
    }),
    row("isBoolean", FUNCTION, 1, 1, |call| {
        call.is(|item| matches!(item, Item::Bool(_)))
    }),
    row("isString", FUNCTION, 1, 1, |call| {
        call.is(|item| matches!(item, Item::Text(_)))
    }),
    row("isInteger", FUNCTION, 1, 1, |call| {
        call.is(|item| matches!(item, Item::Int(_)))
    }),
    row("isNumber", FUNCTION, 1, 1, |call| {
        call.is(|item| item.as_float().is_some())
    }),
    row("isDict", FUNCTION, 1, 1, |call| {
        call.is(|item| matches!(item, Item::Map(_)))
    }),
    row("isList", FUNCTION, 1, 1, |call| {
        call.is(|item| matches!(item, Item::Many(many) if many.shape == Shape::List))
    }),
    row("isSet", FUNCTION, 1, 1, |call| {
        call.is(|item| matches!(item, Item::Many(many) if many.shape == Shape::Set))
    }),
    row("isIterable", FUNCTION, 1, 1, |call| {
        call.is(|item| matches!(item, Item::Many(_)))
    }),
    row("isRegex", FUNCTION, 1, 1, |call| {
        call.is(|item| matches!(item, Item::Pattern(_)))
    }),
    // Lists: what is in them.
    row("where", METHOD, 2, 2, queries::filter),
    row("filter", METHOD, 2, 2, queries::filter),
    row("select", METHOD, 2, 2, queries::select),
    row("map", METHOD, 2, 2, queries::select),
    row("selectMany", METHOD, 2, 2, queries::select_many),
    row("skip", METHOD, 2, 2, queries::skip),
    row("limit", METHOD, 2, 2, queries::limit),
    row("take", METHOD, 2, 2, queries::limit),
    row("takeWhile", METHOD, 2, 2, queries::take_while),
    row("skipWhile", METHOD, 2, 2, queries::skip_while),
    row("first", METHOD, 1, 2, queries::first),
    row("last", METHOD, 1, 2, queries::last),
    row("single", METHOD, 1, 1, queries::single),
    row("any", BOTH, 1, 2, queries::any),
    row("all", BOTH, 1, 2, queries::all),
    row("distinct", BOTH, 1, 2, queries::distinct),
    row("orderBy", METHOD, 2, 2, |call| {
        queries::order_by(call, true)
    }),
    row("orderByDescending", METHOD, 2, 2, |call| {
        queries::order_by(call, false)
    }),
    row("thenBy", METHOD, 2, 2, |call| queries::then_by(call, true)),
    row("thenByDescending", METHOD, 2, 2, |call| {
        queries::then_by(call, false)
    }),
    row("groupBy", METHOD, 2, 4, queries::group_by),
    row("aggregate", METHOD, 2, 3, queries::aggregate),
    row("reduce", METHOD, 2, 3, queries::aggregate),
    row("accumulate", METHOD, 2, 3, queries::accumulate),
    row("sum", METHOD, 1, 2, queries::sum),
    row("max", BOTH, 1, 2, queries::max),
    row("min", BOTH, 1, 2, queries::min),
    row("zip", METHOD, 1, ANY, queries::zip),
    row("zipLongest", METHOD, 1, ANY, queries::zip_longest),
    row("join", METHOD, 2, 4, queries::join),
    row("indexWhere", METHOD, 2, 2, queries::index_where),
    row("lastIndexWhere", METHOD, 2, 2, queries::last_index_where),
    row("splitWhere", METHOD, 2, 2, queries::split_where),
    row("sliceWhere", METHOD, 2, 2, queries::slice_where),
    // Lists, sets and maps as a whole.
    row("list", FUNCTION, 0, ANY, collections::list),
    row("toList", METHOD, 1, 1, collections::to_list),
    row("memorize", METHOD, 1, 1, collections::to_list),
    row("set", FUNCTION, 0, ANY, collections::set),
    row("toSet", METHOD, 1, 1, collections::to_set),
    row("dict", FUNCTION, 0, ANY, collections::dict),
    row("toDict", METHOD, 2, 3, collections::to_dict),
    row("len", BOTH, 1, 1, collections::len),
    row("count", METHOD, 1, 1, collections::len),
    row("flatten", METHOD, 1, 1, collections::flatten),
    row("append", BOTH, 1, ANY, collections::append),
    row("concat", BOTH, 1, ANY, collections::concat),
    row("enumerate", BOTH, 1, 2, collections::enumerate),
    row("reverse", METHOD, 1, 1, collections::reverse),
    row("repeat", METHOD, 1, 2, collections::repeat),
    row("range", FUNCTION, 1, 3, collections::range),
    row("slice", METHOD, 2, 2, collections::slice),
    row("splitAt", METHOD, 2, 2, collections::split_at),
    row(
        "defaultIfEmpty",
        METHOD,
        2,
        2,
        collections::default_if_empty,
    ),
    row("contains", METHOD, 2, 2, collections::contains),
    row("insert", METHOD, 3, 3, collections::insert),
    row("insertMany", METHOD, 3, 3, collections::insert_many),
    row("delete", METHOD, 1, ANY, collections::delete),
    row("deleteAll", METHOD, 2, 2, collections::delete_all),
    row("replaceMany", METHOD, 3, 4, collections::replace_many),
    row("get", METHOD, 2, 3, collections::get),
    row("set", METHOD, 2, ANY, collections::set_keys),
    row("keys", METHOD, 1, 1, collections::keys),
    row("values", METHOD, 1, 1, collections::values),
    row("items", METHOD, 1, 1, collections::items),
    row("containsKey", METHOD, 2, 2, collections::contains_key),
    row("containsValue", METHOD, 2, 2, collections::contains_value),
    row("mergeWith", METHOD, 2, 5, collections::merge_with),
    row("union", METHOD, 2, 2, collections::union),
    row("intersect", METHOD, 2, 2, collections::intersect),
    row("difference", METHOD, 2, 2, collections::difference),
    row(
        "symmetricDifference",
        METHOD,
        2,
        2,
        collections::symmetric_difference,
    ),
    row("add", METHOD, 1, ANY, collections::add),
    row("remove", METHOD, 1, ANY, collections::remove),
    // Text.
    row("str", FUNCTION, 1, 1, text::str),
    row("toUpper", METHOD, 1, 1, text::to_upper),
    row("toLower", METHOD, 1, 1, text::to_lower),
    row("split", METHOD, 1, 3, text::split),
    row("rightSplit", METHOD, 1, 3, text::right_split),
    row("trim", METHOD, 1, 2, text::trim),
    row("trimLeft", METHOD, 1, 2, text::trim_left),
    row("trimRight", METHOD, 1, 2, text::trim_right),
    row("norm", BOTH, 1, 2, text::norm),
    row("isEmpty", BOTH, 1, 3, text::is_empty),
    row("replace", METHOD, 2, 4, text::replace),
    row("substring", METHOD, 2, 3, text::substring),
    row("indexOf", METHOD, 2, 4, text::index_of),
    row("lastIndexOf", METHOD, 2, 4, text::last_index_of),
    row("toCharArray", METHOD, 1, 1, text::to_char_array),
    row("startsWith", METHOD, 1, ANY, text::starts_with),
    row("endsWith", METHOD, 1, ANY, text::ends_with),
    row("regex", FUNCTION, 1, 4, text::regex),
    row("escapeRegex", FUNCTION, 1, 1, text::escape_regex),
    row("matches", METHOD, 2, 2, text::matches),
    row("search", METHOD, 2, 3, text::search),
    row("searchAll", METHOD, 2, 3, text::search_all),
    row("replaceBy", METHOD, 3, 4, text::replace_by),
    row("hex", FUNCTION, 1, 1, numbers::hex),
    // Numbers.
    row("int", FUNCTION, 1, 1, numbers::int),
    row("float", FUNCTION, 1, 1, numbers::float),
    row("abs", FUNCTION, 1, 1, numbers::abs),
    row("sign", FUNCTION, 1, 1, numbers::sign),
    row("round", FUNCTION, 1, 2, numbers::round),
    row("pow", FUNCTION, 2, 3, numbers::pow),
    row("bitwiseAnd", FUNCTION, 2, 2, numbers::bitwise_and),
    row("bitwiseOr", FUNCTION, 2, 2, numbers::bitwise_or),
    row("bitwiseXor", FUNCTION, 2, 2, numbers::bitwise_xor),
    row("bitwiseNot", FUNCTION, 1, 1, numbers::bitwise_not),
    row("shiftBitsLeft", FUNCTION, 2, 2, numbers::shift_bits_left),
    row("shiftBitsRight", FUNCTION, 2, 2, numbers::shift_bits_right),
    // What can't be had.
    refused("random", FUNCTION, CHANCE),
    refused("now", FUNCTION, CHANCE),
    refused("datetime", FUNCTION, TIME),
    refused("timespan", FUNCTION, TIME),
    refused("sequence", FUNCTION, ENDLESS),
    refused("cycle", METHOD, ENDLESS),
    refused("def", FUNCTION, "there are no functions of one's own"),
    refused("lambda", FUNCTION, "there are no functions of one's own"),
    refused("generate", FUNCTION, "range and select do most of it"),
    refused(
        "generateMany",
        FUNCTION,
        "range and selectMany do most of it",
    ),
];

pub(super) fn find(name: &str, kind: CallKind) -> Option<&'static Function> {
    TABLE
        .iter()
        .find(|function| function.name == name && function.kinds.contains(&kind))
}

/// All names, for suggestions.
pub(super) fn names(kind: CallKind) -> impl Iterator<Item = &'static str> {
    let of_kind = TABLE
        .iter()
        .filter(move |function| function.kinds.contains(&kind));
    of_kind.map(|function| function.name)
}

impl Function {
    pub(super) fn refusal(&self) -> Option<&'static str> {
        match self.run {
            Run::By(_) => None,
            Run::Refused(why) => Some(why),
        }
    }

    pub(super) fn takes(&self, arguments: usize) -> bool {
        (self.arguments.0..=self.arguments.1).contains(&arguments)
    }

    pub(super) fn run(&self, call: &mut Call<'_, '_>) -> Outcome<Item> {
        match self.run {
            Run::By(run) => run(call),
            Run::Refused(why) => Err(why.into()),
        }
    }
}

/// A call that is being computed. Its arguments are numbered from 0; what stands before the point is the first.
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

    /// The expression of an argument: by its place, or by its name (`name => …`).
    fn node(&self, place: usize, name: &str) -> Option<&'c Node> {
        let named = self.arguments.iter().find_map(|node| match &node.kind {
            NodeKind::Pair(key, value) => match &key.kind {
                NodeKind::Word(_, word) if word == name => Some(&**value),
                _ => None,
            },
            _ => None,
        });
        let at = place.checked_sub(usize::from(self.receiver.is_some()))?;
        let placed = self.arguments.get(at);
        named.or(placed.filter(|node| !matches!(node.kind, NodeKind::Pair(..))))
    }

    /// An argument that must be there.
    fn value(&mut self, place: usize) -> Outcome<Item> {
        if let (0, Some(receiver)) = (place, &self.receiver) {
            return Ok(receiver.clone());
        }
        match self.node(place, "") {
            Some(node) => self.evaluator.evaluate(node, self.scope),
            None => Err(format!("argument {} is missing", place + 1).into()),
        }
    }

    /// An argument that need not be there.
    fn option(&mut self, place: usize, name: &str) -> Outcome<Option<Item>> {
        let node = self.node(place, name);
        node.map(|node| self.evaluator.evaluate(node, self.scope))
            .transpose()
    }

    /// All arguments from a place on.
    fn rest(&mut self, place: usize) -> Outcome<Vec<Item>> {
        // Finding each argument scans all of them for a name.
        let count = self.count();
        self.evaluator.charge(count * count / KEYS_PER_STEP)?;
        (place..count).map(|at| self.value(at)).collect()
    }

    /// What an expression among the arguments gives for some values.
    fn apply(&mut self, node: &Node, values: impl IntoIterator<Item = Item>) -> Outcome<Item> {
        self.evaluator.apply(node, self.scope, values)
    }

    /// An expression among the arguments that is there to be applied.
    fn function(&self, place: usize) -> Outcome<&'c Node> {
        let node = self.node(place, "");
        node.ok_or_else(|| format!("argument {} is missing", place + 1).into())
    }

    fn is(&mut self, fits: fn(&Item) -> bool) -> Outcome<Item> {
        Ok(Item::Bool(fits(&self.value(0)?)))
    }

    fn many(&mut self, place: usize) -> Outcome<std::rc::Rc<Many>> {
        match self.value(place)? {
            Item::Many(many) => {
                // Many functions copy or scan the list, however short their result is.
                self.evaluator.charge(many.items.len() / KEYS_PER_STEP)?;
                Ok(many)
            }
            other => Err(unfit("a list", &other)),
        }
    }

    fn map(&mut self, place: usize) -> Outcome<std::rc::Rc<Map>> {
        match self.value(place)? {
            Item::Map(map) => Ok(map),
            other => Err(unfit("a map", &other)),
        }
    }

    fn text(&mut self, place: usize) -> Outcome<std::rc::Rc<str>> {
        match self.value(place)? {
            Item::Text(text) => Ok(text),
            other => Err(unfit("a string", &other)),
        }
    }

    fn whole(&mut self, place: usize) -> Outcome<i128> {
        match self.value(place)? {
            Item::Int(number) => Ok(number),
            other => Err(unfit("a whole number", &other)),
        }
    }

    /// A whole number that need not be there.
    fn whole_option(&mut self, place: usize, name: &str) -> Outcome<Option<i128>> {
        match self.option(place, name)? {
            None => Ok(None),
            Some(Item::Int(number)) => Ok(Some(number)),
            Some(other) => Err(unfit("a whole number", &other)),
        }
    }

    fn sequence(&mut self, items: Vec<Item>) -> Outcome<Item> {
        self.evaluator.many(Shape::Sequence, items)
    }

    fn list(&mut self, items: Vec<Item>) -> Outcome<Item> {
        self.evaluator.many(Shape::List, items)
    }
}

fn unfit(wanted: &str, given: &Item) -> Failure {
    format!("takes {wanted}, not {}", given.in_words()).into()
}
