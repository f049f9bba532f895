//! The value of a node. Counts what it costs: an expression may come from anybody.

use std::cmp::Ordering;
use std::rc::Rc;

use anneal_definition::Limits;
use anneal_definition::budget::{self, BYTES_PER_STEP, KEYS_PER_STEP};
use indexmap::IndexMap;

use super::functions::{self, Call, CallKind};
use super::item::{BYTES_IN_A_PIECE, Extent, Item, Many, Map, Order, Shape};
use super::parser::{Node, NodeKind};
use super::{Failure, Outcome};

/// Nodes evaluated and values handed on, for one expression: about a second of work.
const STEPS: usize = 10_000_000;
/// Lists and maps in each other.
const LEVELS: usize = 200;
/// How much there may be in one value.
const SIZE: usize = 4_000_000;
/// Steps after which the budget is charged, which also notices cancellation.
const STEPS_PER_CHARGE: usize = 1024;
/// Allocated bytes after which the budget is charged.
const BYTES_PER_CHARGE: usize = 64 << 10;
/// Memory of a map entry or a variable beside its name, in bytes.
const ENTRY_BYTES: usize = 100;

/// Values by name, and those around them.
#[derive(Clone)]
pub(super) struct Scope(Rc<Names>);

struct Names {
    own: Vec<(String, Item)>,
    outer: Option<Scope>,
    /// Number of names in this scope and the outer ones, all of which a lookup may compare.
    visible: usize,
}

impl Scope {
    /// A scope within this one. What has no name is `$1`, `$2` and so on; the first is also `$`.
    pub(super) fn with(&self, own: Vec<(String, Item)>) -> Self {
        Self(Rc::new(Names {
            visible: self.0.visible + own.len(),
            own,
            outer: Some(self.clone()),
        }))
    }

    fn get(&self, name: &str) -> Item {
        let mut at = Some(self);
        while let Some(Self(names)) = at {
            if let Some((_, value)) = names.own.iter().rev().find(|(own, _)| own == name) {
                return value.clone();
            }
            at = names.outer.as_ref();
        }
        Item::Null
    }
}

/// The names of values that have none of their own.
pub(super) fn numbered(values: impl IntoIterator<Item = Item>) -> Vec<(String, Item)> {
    let numbered = (1..).zip(values);
    numbered
        .map(|(number, value): (usize, _)| (number.to_string(), value))
        .collect()
}

pub(super) struct Evaluator<'l> {
    limits: &'l Limits,
    /// Steps left of [`STEPS`]. Stored expressions must keep their results, so the cost that this
    /// counter assigns to an operation never changes. Other costs go to the budget only.
    steps_left: usize,
    /// Steps that the budget has not been charged yet.
    unsettled_steps: usize,
    /// Bytes allocated so far, whether they were freed or not.
    allocated: usize,
    /// The value of `allocated` at the last charge.
    settled_bytes: usize,
}

impl<'l> Evaluator<'l> {
    pub(super) fn new(limits: &'l Limits) -> Self {
        Self {
            limits,
            steps_left: STEPS,
            unsettled_steps: 0,
            allocated: 0,
            settled_bytes: 0,
        }
    }

    /// The value of a whole expression.
    pub(super) fn whole(&mut self, node: &Node, data: Item) -> Outcome<Item> {
        let scope = Scope(Rc::new(Names {
            own: numbered([data]),
            outer: None,
            visible: 1,
        }));
        self.evaluate(node, &scope)
    }

    /// Charges steps to the expression's own limit and to the budget.
    pub(super) fn spend(&mut self, steps: usize) -> Outcome<()> {
        self.count(steps)?;
        self.charge(steps)
    }

    /// Charges steps to the budget only.
    pub(super) fn charge(&mut self, steps: usize) -> Outcome<()> {
        self.unsettled_steps = self.unsettled_steps.saturating_add(steps);
        match self.unsettled_steps >= STEPS_PER_CHARGE {
            true => self.settle(),
            false => Ok(()),
        }
    }

    /// Charges memory to the budget.
    pub(super) fn allocate(&mut self, bytes: usize) -> Outcome<()> {
        self.allocated = self.allocated.saturating_add(bytes);
        match self.allocated - self.settled_bytes >= BYTES_PER_CHARGE {
            true => self.settle(),
            false => Ok(()),
        }
    }

    /// Charges the memory for writing out all of `items`, which may share their content.
    pub(super) fn allocate_text_of(&mut self, items: &[Item]) -> Outcome<()> {
        let size: usize = items.iter().map(|item| item.extent().size).sum();
        self.allocate(size.saturating_mul(BYTES_IN_A_PIECE))
    }

    /// Passes all pending charges on to the budget.
    pub(super) fn settle(&mut self) -> Outcome<()> {
        budget::spend(std::mem::take(&mut self.unsettled_steps))?;
        self.settled_bytes = self.allocated;
        Ok(budget::probe(self.allocated)?)
    }

    /// Fails if a list of this length would be too long. Called before the list is allocated.
    pub(super) fn check_items(&self, count: usize) -> Outcome<()> {
        let most = self.limits.list_items;
        match count > most {
            true => Err(format!("a list here has more than {most} items").into()),
            false => Ok(()),
        }
    }

    /// Charges steps to the expression's own limit only.
    pub(super) fn count(&mut self, steps: usize) -> Outcome<()> {
        match self.steps_left.checked_sub(steps) {
            Some(left) => self.steps_left = left,
            None => return Err(format!("the expression takes more than {STEPS} steps").into()),
        }
        Ok(())
    }

    /// Several values as one.
    pub(super) fn many(&mut self, shape: Shape, items: Vec<Item>) -> Outcome<Item> {
        self.ordered(shape, items, Order::default())
    }

    fn ordered(&mut self, shape: Shape, items: Vec<Item>, order: Order) -> Outcome<Item> {
        self.spend(items.len())?;
        self.check_items(items.len())?;
        let values = items.len() * (1 + order.rising.len());
        self.allocate(size_of::<Many>() + values * size_of::<Item>())?;
        let extent = extent_around(items.iter())?;
        Ok(Item::Many(Rc::new(Many {
            shape,
            items,
            extent,
            order,
        })))
    }

    /// A map; of equal keys the last wins, at the place of the first.
    pub(super) fn map(&mut self, pairs: impl IntoIterator<Item = (Item, Item)>) -> Outcome<Item> {
        let mut entries: IndexMap<String, (Item, Item)> = IndexMap::new();
        for (key, value) in pairs {
            match entries.entry(self.identity(&key)?) {
                indexmap::map::Entry::Occupied(mut there) => there.get_mut().1 = value,
                indexmap::map::Entry::Vacant(free) => {
                    free.insert((key, value));
                }
            }
        }
        let keys: usize = entries.keys().map(|key| ENTRY_BYTES + key.len()).sum();
        self.allocate(size_of::<Map>() + keys)?;
        let extent = extent_around(entries.values().flat_map(|(key, value)| [key, value]))?;
        Ok(Item::Map(Rc::new(Map { entries, extent })))
    }

    /// A text that equal values have in common.
    pub(super) fn identity(&mut self, item: &Item) -> Outcome<String> {
        self.spend(item.extent().size)?;
        let identity = item.identity();
        // Callers keep the identities in a set. Short ones are bounded by the number of steps.
        if identity.len() > BYTES_IN_A_PIECE {
            self.allocate(identity.len())?;
        }
        Ok(identity)
    }

    pub(super) fn is_same(&mut self, a: &Item, b: &Item) -> Outcome<bool> {
        self.spend(a.extent().size.min(b.extent().size))?;
        Ok(a.is_same(b))
    }

    pub(super) fn text(&mut self, text: String) -> Outcome<Item> {
        self.check_text(text.len())?;
        self.allocate(text.len())?;
        Ok(Item::Text(text.into()))
    }

    /// To be asked before a long text is made.
    pub(super) fn check_text(&mut self, bytes: usize) -> Outcome<()> {
        let most = self.limits.scalar_bytes;
        if bytes > most {
            return Err(format!("a text here has more than {most} bytes").into());
        }
        self.spend(bytes / BYTES_IN_A_PIECE)
    }

    /// What a part of the expression gives for some values: they are `$1` (or `$`), `$2` and so on in it.
    pub(super) fn apply(
        &mut self,
        node: &Node,
        scope: &Scope,
        values: impl IntoIterator<Item = Item>,
    ) -> Outcome<Item> {
        self.evaluate(node, &scope.with(numbered(values)))
    }

    pub(super) fn evaluate(&mut self, node: &Node, scope: &Scope) -> Outcome<Item> {
        let item = self.spend(1).and_then(|()| self.value(node, scope));
        let item = item.map_err(|failure| failure.or_at(node.at))?;
        // Nearly every operation on a string reads all of it.
        if let Item::Text(text) = &item {
            self.charge(text.len() / BYTES_PER_STEP)?;
        }
        Ok(item)
    }

    fn value(&mut self, node: &Node, scope: &Scope) -> Outcome<Item> {
        match &node.kind {
            NodeKind::Constant(item) | NodeKind::Word(item, _) => Ok(item.clone()),
            NodeKind::Variable(name) => {
                self.charge(scope.0.visible / KEYS_PER_STEP)?;
                Ok(scope.get(name))
            }
            NodeKind::Call {
                name,
                receiver,
                is_optional,
                arguments,
            } => {
                let receiver = match receiver {
                    None => None,
                    Some(receiver) => match self.evaluate(receiver, scope)? {
                        Item::Null if *is_optional => return Ok(Item::Null),
                        item => Some(item),
                    },
                };
                let kind = match receiver {
                    Some(_) => CallKind::Method,
                    None => CallKind::Function,
                };
                let Some(function) = functions::find(name, kind) else {
                    return Err(format!("unknown {} {name:?}", kind.name()).into());
                };
                function.run(&mut Call {
                    evaluator: self,
                    receiver,
                    arguments,
                    scope,
                })
            }
            NodeKind::Attribute {
                of,
                is_optional,
                name,
            } => match self.evaluate(of, scope)? {
                Item::Null if *is_optional => Ok(Item::Null),
                item => self.attribute(&item, name),
            },
            NodeKind::Index(of, arguments) => {
                let of = self.evaluate(of, scope)?;
                self.index(&of, arguments, scope)
            }
            NodeKind::List(arguments) => {
                let items = arguments.iter().map(|node| self.evaluate(node, scope));
                let items = items.collect::<Outcome<_>>()?;
                self.many(Shape::List, items)
            }
            NodeKind::Map(pairs) => {
                let pairs = self.pairs(pairs, scope)?;
                self.map(pairs)
            }
            NodeKind::Unary(operator, of) => {
                let of = self.evaluate(of, scope)?;
                match (*operator, of) {
                    ("not", of) => Ok(Item::Bool(!of.holds())),
                    ("-", Item::Int(number)) => Ok(Item::Int(number.saturating_neg())),
                    ("-", Item::Float(number)) => Ok(Item::Float(-number)),
                    ("+", of @ (Item::Int(_) | Item::Float(_))) => Ok(of),
                    (_, of) => Err(format!("a sign before {}", of.in_words()).into()),
                }
            }
            NodeKind::Binary("->", context, then) => {
                let scope = self.context(context, scope)?;
                self.evaluate(then, &scope)
            }
            NodeKind::Binary("and", a, b) => match self.evaluate(a, scope)? {
                a if a.holds() => self.evaluate(b, scope),
                a => Ok(a),
            },
            NodeKind::Binary("or", a, b) => match self.evaluate(a, scope)? {
                a if a.holds() => Ok(a),
                _ => self.evaluate(b, scope),
            },
            NodeKind::Binary(operator, a, b) => {
                let (a, b) = (self.evaluate(a, scope)?, self.evaluate(b, scope)?);
                functions::operate(operator, &a, &b, self)
            }
            NodeKind::Pair(..) => Err("=> has no meaning here".into()),
        }
    }

    /// What stands before an arrow: `let`, `with` or `unpack`, whose values have names after it.
    fn context(&mut self, node: &Node, scope: &Scope) -> Outcome<Scope> {
        let NodeKind::Call {
            name,
            receiver,
            arguments,
            ..
        } = &node.kind
        else {
            return Err(Failure::new(
                node.at,
                "before -> stands let(…), with(…) or unpack(…)",
            ));
        };
        let own = match (name.as_str(), receiver) {
            ("let" | "with", None) => {
                let (mut named, mut unnamed) = (Vec::new(), Vec::new());
                for argument in arguments {
                    match &argument.kind {
                        NodeKind::Pair(name, value) => {
                            let NodeKind::Word(_, name) = &name.kind else {
                                return Err(Failure::new(name.at, "this is no name"));
                            };
                            named.push((name.clone(), self.evaluate(value, scope)?));
                        }
                        _ => unnamed.push(self.evaluate(argument, scope)?),
                    }
                }
                let mut own = numbered(unnamed);
                own.append(&mut named);
                own
            }
            ("unpack", Some(receiver)) => {
                let receiver = self.evaluate(receiver, scope)?;
                let Item::Many(many) = &receiver else {
                    let message = format!("unpack takes a list, not {}", receiver.in_words());
                    return Err(Failure::new(node.at, message));
                };
                let names = arguments.iter().map(|name| self.evaluate(name, scope));
                let names = names.collect::<Outcome<Vec<_>>>()?;
                if names.is_empty() {
                    self.charge(many.items.len())?;
                    self.allocate(many.items.len() * ENTRY_BYTES)?;
                    numbered(many.items.iter().cloned())
                } else if names.len() == many.items.len() {
                    self.allocate_text_of(&names)?;
                    let names = names.iter().map(Item::printed);
                    names.zip(many.items.iter().cloned()).collect()
                } else {
                    let (values, names) = (many.items.len(), names.len());
                    let message = format!("there are {values} values for {names} names");
                    return Err(Failure::new(node.at, message));
                }
            }
            _ => {
                let message = "before -> stands let(…), with(…) or unpack(…)";
                return Err(Failure::new(node.at, message));
            }
        };
        Ok(scope.with(own))
    }

    /// The keys and values of `a => b`, each.
    pub(super) fn pairs(&mut self, nodes: &[Node], scope: &Scope) -> Outcome<Vec<(Item, Item)>> {
        let pairs = nodes.iter().map(|node| match &node.kind {
            NodeKind::Pair(key, value) => {
                Ok((self.evaluate(key, scope)?, self.evaluate(value, scope)?))
            }
            _ => Err(Failure::new(node.at, "takes key => value")),
        });
        pairs.collect()
    }

    /// `map.name`, or that of each item of a list.
    fn attribute(&mut self, of: &Item, name: &str) -> Outcome<Item> {
        match of {
            Item::Map(map) => match map.get(&Item::text(name)) {
                Some(value) => Ok(value.clone()),
                None => {
                    Err(format!("there is no key {name:?}; get({name}) gives null then").into())
                }
            },
            Item::Many(many) => {
                let each = many.items.iter().map(|item| self.attribute(item, name));
                let each = each.collect::<Outcome<_>>()?;
                self.many(Shape::Sequence, each)
            }
            Item::Null => Err(format!(
                "null has no {name:?}; with ?. in place of the point it gives null"
            )
            .into()),
            other => Err(format!("{} has no {name:?}", other.in_words()).into()),
        }
    }

    fn index(&mut self, of: &Item, arguments: &[Node], scope: &Scope) -> Outcome<Item> {
        let given = arguments.iter().map(|node| self.evaluate(node, scope));
        let given = given.collect::<Outcome<Vec<_>>>()?;
        match (of, &given[..]) {
            (Item::Map(map), [key, rest @ ..]) if rest.len() < 2 => {
                match map.get(key).or_else(|| rest.first()) {
                    Some(value) => Ok(value.clone()),
                    None => Err(format!("there is no key {:?}", key.printed()).into()),
                }
            }
            (Item::Many(many), [Item::Int(index)]) => {
                let length = many.items.len() as i128;
                let place = if *index < 0 { index + length } else { *index };
                let found = usize::try_from(place)
                    .ok()
                    .and_then(|place| many.items.get(place));
                match found {
                    Some(item) => Ok(item.clone()),
                    None => Err(format!("there is no item {index}: it has {length}").into()),
                }
            }
            (Item::Map(_) | Item::Many(_), _) => {
                Err("in brackets stands the index of an item, or a key".into())
            }
            (other, _) => Err(format!("{} has no items", other.in_words()).into()),
        }
    }

    /// Sorts by several keys, each rising or falling.
    pub(super) fn sort(
        &mut self,
        mut keyed: Vec<(Vec<Item>, Item)>,
        rising: Vec<bool>,
    ) -> Outcome<Item> {
        let comparisons = keyed.len().max(2).ilog2() as usize;
        self.spend(keyed.len() * (1 + comparisons))?;
        let keys = keyed.iter().flat_map(|(keys, _)| keys);
        let key_size: usize = keys.map(|key| key.extent().size).sum();
        self.charge(key_size.saturating_mul(comparisons) / KEYS_PER_STEP)?;
        // An order that is none would make sorting panic.
        let mut is_whole = vec![true; rising.len()];
        for (at, is_whole) in is_whole.iter_mut().enumerate() {
            let column = || keyed.iter().map(|(keys, _)| &keys[at]);
            let are_numbers =
                column().all(|key| matches!(key, Item::Null) || key.as_float().is_some());
            if !are_numbers && !column().all(|key| matches!(key, Item::Null | Item::Text(_))) {
                return Err("only numbers or only strings can be put in order".into());
            }
            *is_whole = !column().any(|key| matches!(key, Item::Float(_)));
        }
        let order = |a: &Item, b: &Item, is_whole: bool| match (a.as_float(), b.as_float()) {
            (Some(a), Some(b)) if !is_whole => a.total_cmp(&b),
            _ => a.order(b).unwrap_or(Ordering::Equal),
        };
        keyed.sort_by(|(a, _), (b, _)| {
            let columns = a.iter().zip(b).zip(rising.iter().zip(&is_whole));
            let orders = columns.map(|((a, b), (is_rising, is_whole))| {
                let order = order(a, b, *is_whole);
                if *is_rising { order } else { order.reverse() }
            });
            orders.fold(Ordering::Equal, Ordering::then)
        });
        let (keys, items) = keyed.into_iter().unzip();
        self.ordered(Shape::Sequence, items, Order { keys, rising })
    }
}

/// The extent of a list or map with these in it.
fn extent_around<'i>(items: impl Iterator<Item = &'i Item>) -> Outcome<Extent> {
    let mut around = Extent { levels: 1, size: 1 };
    for extent in items.map(Item::extent) {
        around.levels = around.levels.max(extent.levels + 1);
        around.size = around.size.saturating_add(extent.size);
    }
    if around.levels > LEVELS {
        return Err(format!("lists and maps are more than {LEVELS} levels deep").into());
    }
    match around.size > SIZE {
        true => Err(format!("a value here has more than {SIZE} parts").into()),
        false => Ok(around),
    }
}
