//! Evaluates a YAQL syntax tree. Meters steps and memory, because expressions are untrusted input.

use std::cmp::Ordering;
use std::rc::Rc;

use anneal_definition::Limits;
use anneal_definition::budget::{self, BYTES_PER_STEP, KEYS_PER_STEP};
use indexmap::IndexMap;

use super::functions::{self, Call, CallKind};
use super::item::{BYTES_PER_SIZE_UNIT, Collection, Extent, Item, Map, Shape, SortKeys};
use super::parser::{Node, NodeKind};
use super::{YaqlError, YaqlResult};

/// Maximum number of steps (nodes evaluated and values processed) per expression. Corresponds to
/// about one second of CPU time.
const MAX_STEPS: usize = 10_000_000;
/// Maximum nesting depth of lists and maps.
const MAX_VALUE_DEPTH: usize = 200;
/// Maximum size of a single value, in the units of `Extent::size`.
const MAX_VALUE_SIZE: usize = 4_000_000;
/// Number of steps to accumulate before charging the budget. Each charge also checks for
/// cancellation.
const STEPS_PER_CHARGE: usize = 1024;
/// Number of allocated bytes to accumulate before charging the budget.
const BYTES_PER_CHARGE: usize = 64 << 10;
/// Memory overhead of a map entry or a variable in bytes, excluding its name.
const ENTRY_BYTES: usize = 100;

/// A lexical scope: variable bindings and a link to the enclosing scope.
#[derive(Clone)]
pub(super) struct Scope(Rc<ScopeFrame>);

struct ScopeFrame {
    bindings: Vec<(String, Item)>,
    outer: Option<Scope>,
    /// Number of variables in this scope and all enclosing scopes, which is the worst-case cost of
    /// a lookup.
    visible: usize,
}

impl Scope {
    /// Creates a child scope with the given bindings. Positional values are named `$1`, `$2` and so
    /// on, and `$` is an alias for `$1`.
    pub(super) fn child(&self, bindings: Vec<(String, Item)>) -> Self {
        Self(Rc::new(ScopeFrame {
            visible: self.0.visible + bindings.len(),
            bindings,
            outer: Some(self.clone()),
        }))
    }

    fn get(&self, name: &str) -> Item {
        let mut current = Some(self);
        while let Some(Self(names)) = current {
            if let Some((_, value)) = names
                .bindings
                .iter()
                .rev()
                .find(|(bound_name, _)| bound_name == name)
            {
                return value.clone();
            }
            current = names.outer.as_ref();
        }
        Item::Null
    }
}

/// Binds positional values to the names `1`, `2` and so on.
pub(super) fn numbered(values: impl IntoIterator<Item = Item>) -> Vec<(String, Item)> {
    let numbered = (1..).zip(values);
    numbered
        .map(|(number, value): (usize, _)| (number.to_string(), value))
        .collect()
}

pub(super) struct Evaluator<'l> {
    limits: &'l Limits,
    /// Steps remaining out of [`MAX_STEPS`].
    ///
    /// Never change how many steps an operation deducts. Stored expressions are evaluated again by
    /// later releases, and must not start to exceed the limit. Charge new costs to the thread's
    /// shared evaluation budget instead.
    steps_left: usize,
    /// Steps that have not been charged to the budget yet.
    pending_steps: usize,
    /// Total bytes allocated so far, including memory that was since freed.
    allocated: usize,
    /// The value that `allocated` had when memory usage was last reported to the evaluation budget.
    charged_bytes: usize,
}

impl<'l> Evaluator<'l> {
    pub(super) fn new(limits: &'l Limits) -> Self {
        Self {
            limits,
            steps_left: MAX_STEPS,
            pending_steps: 0,
            allocated: 0,
            charged_bytes: 0,
        }
    }

    /// Evaluates a complete expression with `data` bound to `$`.
    pub(super) fn evaluate_root(&mut self, node: &Node, data: Item) -> YaqlResult<Item> {
        let scope = Scope(Rc::new(ScopeFrame {
            bindings: numbered([data]),
            outer: None,
            visible: 1,
        }));
        self.evaluate(node, &scope)
    }

    /// Counts `steps` against both this expression's `MAX_STEPS` limit and the thread's shared
    /// evaluation budget.
    pub(super) fn spend(&mut self, steps: usize) -> YaqlResult<()> {
        self.count(steps)?;
        self.charge(steps)
    }

    /// Charges `steps` to the thread's shared evaluation budget, without counting them against this
    /// expression's `MAX_STEPS` limit.
    pub(super) fn charge(&mut self, steps: usize) -> YaqlResult<()> {
        self.pending_steps = self.pending_steps.saturating_add(steps);
        if self.pending_steps >= STEPS_PER_CHARGE {
            self.flush_charges()
        } else {
            Ok(())
        }
    }

    /// Charges memory to the budget.
    pub(super) fn allocate(&mut self, bytes: usize) -> YaqlResult<()> {
        self.allocated = self.allocated.saturating_add(bytes);
        if self.allocated - self.charged_bytes >= BYTES_PER_CHARGE {
            self.flush_charges()
        } else {
            Ok(())
        }
    }

    /// Counts the memory needed to format `items` as text against the memory limit. Data that
    /// several items share is counted each time, because the text repeats that data.
    pub(super) fn allocate_text_of(&mut self, items: &[Item]) -> YaqlResult<()> {
        let size: usize = items.iter().map(|item| item.extent().size).sum();
        self.allocate(size.saturating_mul(BYTES_PER_SIZE_UNIT))
    }

    /// The evaluator counts steps and memory locally, and reports them in batches. This method
    /// reports the outstanding amounts to the thread's evaluation budget, and fails if that budget
    /// is exhausted.
    pub(super) fn flush_charges(&mut self) -> YaqlResult<()> {
        budget::spend(std::mem::take(&mut self.pending_steps))?;
        self.charged_bytes = self.allocated;
        Ok(budget::probe(self.allocated)?)
    }

    /// Fails if a list of this length would be too long. Called before the list is allocated.
    pub(super) fn check_items(&self, count: usize) -> YaqlResult<()> {
        let limit = self.limits.list_items;
        if count > limit {
            Err(format!("a list in the expression has more than {limit} items").into())
        } else {
            Ok(())
        }
    }

    /// Counts `steps` against this expression's `MAX_STEPS` limit, without charging the thread's
    /// shared evaluation budget.
    pub(super) fn count(&mut self, steps: usize) -> YaqlResult<()> {
        match self.steps_left.checked_sub(steps) {
            Some(left) => self.steps_left = left,
            None => {
                return Err(
                    format!("the expression exceeds the limit of {MAX_STEPS} steps").into(),
                );
            }
        }
        Ok(())
    }

    /// Creates an unsorted collection from `items`, enforcing the limits.
    pub(super) fn collection(&mut self, shape: Shape, items: Vec<Item>) -> YaqlResult<Item> {
        self.sorted_collection(shape, items, SortKeys::default())
    }

    fn sorted_collection(
        &mut self,
        shape: Shape,
        items: Vec<Item>,
        order: SortKeys,
    ) -> YaqlResult<Item> {
        self.spend(items.len())?;
        self.check_items(items.len())?;
        let values = items.len() * (1 + order.ascending.len());
        self.allocate(size_of::<Collection>() + values * size_of::<Item>())?;
        let extent = container_extent(items.iter())?;
        Ok(Item::Collection(Rc::new(Collection {
            shape,
            items,
            extent,
            order,
        })))
    }

    /// Creates a map. A duplicate key keeps the position of its first occurrence and the value of
    /// its last.
    pub(super) fn map(
        &mut self,
        pairs: impl IntoIterator<Item = (Item, Item)>,
    ) -> YaqlResult<Item> {
        let mut entries: IndexMap<String, (Item, Item)> = IndexMap::new();
        for (key, value) in pairs {
            match entries.entry(self.canonical_key(&key)?) {
                indexmap::map::Entry::Occupied(mut occupied) => occupied.get_mut().1 = value,
                indexmap::map::Entry::Vacant(vacant) => {
                    vacant.insert((key, value));
                }
            }
        }
        let keys: usize = entries.keys().map(|key| ENTRY_BYTES + key.len()).sum();
        self.allocate(size_of::<Map>() + keys)?;
        let extent = container_extent(entries.values().flat_map(|(key, value)| [key, value]))?;
        Ok(Item::Map(Rc::new(Map { entries, extent })))
    }

    /// Returns the canonical key of `item`, which is identical for equal values, and charges its
    /// cost.
    pub(super) fn canonical_key(&mut self, item: &Item) -> YaqlResult<String> {
        self.spend(item.extent().size)?;
        let identity = item.canonical_key();
        // Callers retain the returned key, so count a long key against the memory limit. Short keys
        // cannot add up to much: each key costs a step, and the number of steps is limited.
        if identity.len() > BYTES_PER_SIZE_UNIT {
            self.allocate(identity.len())?;
        }
        Ok(identity)
    }

    pub(super) fn is_same(&mut self, a: &Item, b: &Item) -> YaqlResult<bool> {
        self.spend(a.extent().size.min(b.extent().size))?;
        Ok(a.is_same(b))
    }

    pub(super) fn text(&mut self, text: String) -> YaqlResult<Item> {
        self.check_text(text.len())?;
        self.allocate(text.len())?;
        Ok(Item::Text(text.into()))
    }

    /// Fails if a string of `bytes` bytes would be too long, and charges its cost otherwise. Call
    /// this before allocating a long string.
    pub(super) fn check_text(&mut self, bytes: usize) -> YaqlResult<()> {
        let limit = self.limits.scalar_bytes;
        if bytes > limit {
            return Err(format!("a string in the expression is longer than {limit} bytes").into());
        }
        self.spend(bytes / BYTES_PER_SIZE_UNIT)
    }

    /// Evaluates `node` as a lambda, with `values` bound to `$1` (or `$`), `$2` and so on.
    pub(super) fn apply(
        &mut self,
        node: &Node,
        scope: &Scope,
        values: impl IntoIterator<Item = Item>,
    ) -> YaqlResult<Item> {
        self.evaluate(node, &scope.child(numbered(values)))
    }

    pub(super) fn evaluate(&mut self, node: &Node, scope: &Scope) -> YaqlResult<Item> {
        let item = self.spend(1).and_then(|()| self.value(node, scope));
        let item = item.map_err(|failure| failure.or_offset(node.offset))?;
        // Charge for the string's length here, because nearly every string operation reads the
        // whole string.
        if let Item::Text(text) = &item {
            self.charge(text.len() / BYTES_PER_STEP)?;
        }
        Ok(item)
    }

    fn value(&mut self, node: &Node, scope: &Scope) -> YaqlResult<Item> {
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
                    None => CallKind::Builtin,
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
                of: target,
                is_optional,
                name,
            } => match self.evaluate(target, scope)? {
                Item::Null if *is_optional => Ok(Item::Null),
                item => self.attribute(&item, name),
            },
            NodeKind::Index(target, arguments) => {
                let target = self.evaluate(target, scope)?;
                self.index(&target, arguments, scope)
            }
            NodeKind::List(arguments) => {
                let items = arguments.iter().map(|node| self.evaluate(node, scope));
                let items = items.collect::<YaqlResult<_>>()?;
                self.collection(Shape::List, items)
            }
            NodeKind::Map(pairs) => {
                let pairs = self.pairs(pairs, scope)?;
                self.map(pairs)
            }
            NodeKind::Unary(operator, target) => {
                let target = self.evaluate(target, scope)?;
                match (*operator, target) {
                    ("not", target) => Ok(Item::Bool(!target.is_truthy())),
                    ("-", Item::Int(number)) => Ok(Item::Int(number.saturating_neg())),
                    ("-", Item::Float(number)) => Ok(Item::Float(-number)),
                    ("+", target @ (Item::Int(_) | Item::Float(_))) => Ok(target),
                    (_, target) => Err(format!(
                        "cannot apply unary + or - to {}",
                        target.describe_type()
                    )
                    .into()),
                }
            }
            NodeKind::Binary("->", context, then) => {
                let scope = self.context(context, scope)?;
                self.evaluate(then, &scope)
            }
            NodeKind::Binary("and", a, b) => match self.evaluate(a, scope)? {
                a if a.is_truthy() => self.evaluate(b, scope),
                a => Ok(a),
            },
            NodeKind::Binary("or", a, b) => match self.evaluate(a, scope)? {
                a if a.is_truthy() => Ok(a),
                _ => self.evaluate(b, scope),
            },
            NodeKind::Binary(operator, a, b) => {
                let (a, b) = (self.evaluate(a, scope)?, self.evaluate(b, scope)?);
                functions::apply_operator(operator, &a, &b, self)
            }
            NodeKind::Pair(..) => Err("unexpected => operator".into()),
        }
    }

    /// Evaluates the `let`, `with` or `unpack` call on the left of `->`, and returns the scope for
    /// the right side.
    fn context(&mut self, node: &Node, scope: &Scope) -> YaqlResult<Scope> {
        let NodeKind::Call {
            name,
            receiver,
            arguments,
            ..
        } = &node.kind
        else {
            return Err(YaqlError::new(
                node.offset,
                "expected let(…), with(…) or unpack(…) before ->",
            ));
        };
        let bindings = match (name.as_str(), receiver) {
            ("let" | "with", None) => {
                let (mut named, mut unnamed) = (Vec::new(), Vec::new());
                for argument in arguments {
                    match &argument.kind {
                        NodeKind::Pair(name, value) => {
                            let NodeKind::Word(_, name) = &name.kind else {
                                return Err(YaqlError::new(
                                    name.offset,
                                    "expected a variable name",
                                ));
                            };
                            named.push((name.clone(), self.evaluate(value, scope)?));
                        }
                        _ => unnamed.push(self.evaluate(argument, scope)?),
                    }
                }
                let mut bindings = numbered(unnamed);
                bindings.append(&mut named);
                bindings
            }
            ("unpack", Some(receiver)) => {
                let receiver = self.evaluate(receiver, scope)?;
                let Item::Collection(collection) = &receiver else {
                    let message =
                        format!("unpack expects a list, found {}", receiver.describe_type());
                    return Err(YaqlError::new(node.offset, message));
                };
                let names = arguments.iter().map(|name| self.evaluate(name, scope));
                let names = names.collect::<YaqlResult<Vec<_>>>()?;
                if names.is_empty() {
                    self.charge(collection.items.len())?;
                    self.allocate(collection.items.len() * ENTRY_BYTES)?;
                    numbered(collection.items.iter().cloned())
                } else if names.len() == collection.items.len() {
                    self.allocate_text_of(&names)?;
                    let names = names.iter().map(Item::to_display_string);
                    names.zip(collection.items.iter().cloned()).collect()
                } else {
                    let (values, names) = (collection.items.len(), names.len());
                    let message = format!("cannot unpack {values} values into {names} names");
                    return Err(YaqlError::new(node.offset, message));
                }
            }
            _ => {
                let message = "expected let(…), with(…) or unpack(…) before ->";
                return Err(YaqlError::new(node.offset, message));
            }
        };
        Ok(scope.child(bindings))
    }

    /// Evaluates the key and value of each `key => value` argument.
    pub(super) fn pairs(&mut self, nodes: &[Node], scope: &Scope) -> YaqlResult<Vec<(Item, Item)>> {
        let pairs = nodes.iter().map(|node| match &node.kind {
            NodeKind::Pair(key, value) => {
                Ok((self.evaluate(key, scope)?, self.evaluate(value, scope)?))
            }
            _ => Err(YaqlError::new(node.offset, "expected key => value")),
        });
        pairs.collect()
    }

    /// Evaluates `target.name`. On a collection, reads the attribute from every item.
    fn attribute(&mut self, target: &Item, name: &str) -> YaqlResult<Item> {
        match target {
            Item::Map(map) => match map.get(&Item::text(name)) {
                Some(value) => Ok(value.clone()),
                None => Err(format!(
                    "key {name:?} not found; use get({name}) to return null for a missing key"
                )
                .into()),
            },
            Item::Collection(collection) => {
                let values = collection
                    .items
                    .iter()
                    .map(|item| self.attribute(item, name));
                let values = values.collect::<YaqlResult<_>>()?;
                self.collection(Shape::Sequence, values)
            }
            Item::Null => Err(format!(
                "cannot read {name:?} from null; use ?. instead of . to return null"
            )
            .into()),
            other => Err(format!("{} has no attribute {name:?}", other.describe_type()).into()),
        }
    }

    fn index(&mut self, target: &Item, arguments: &[Node], scope: &Scope) -> YaqlResult<Item> {
        let args = arguments.iter().map(|node| self.evaluate(node, scope));
        let args = args.collect::<YaqlResult<Vec<_>>>()?;
        match (target, &args[..]) {
            (Item::Map(map), [key, rest @ ..]) if rest.len() < 2 => {
                match map.get(key).or_else(|| rest.first()) {
                    Some(value) => Ok(value.clone()),
                    None => Err(format!("key {:?} not found", key.to_display_string()).into()),
                }
            }
            (Item::Collection(collection), [Item::Int(index)]) => {
                let length = collection.items.len() as i128;
                let offset = if *index < 0 { index + length } else { *index };
                let found = usize::try_from(offset)
                    .ok()
                    .and_then(|offset| collection.items.get(offset));
                match found {
                    Some(item) => Ok(item.clone()),
                    None => Err(format!(
                        "index {index} is out of range for a list of length {length}"
                    )
                    .into()),
                }
            }
            (Item::Map(_) | Item::Collection(_), _) => {
                Err("expected a list index or a map key in brackets".into())
            }
            (other, _) => Err(format!("cannot index into {}", other.describe_type()).into()),
        }
    }

    /// Sorts items by multiple keys, each in ascending or descending order.
    pub(super) fn sort(
        &mut self,
        mut keyed: Vec<(Vec<Item>, Item)>,
        ascending: Vec<bool>,
    ) -> YaqlResult<Item> {
        let comparisons = keyed.len().max(2).ilog2() as usize;
        self.spend(keyed.len() * (1 + comparisons))?;
        let keys = keyed.iter().flat_map(|(keys, _)| keys);
        let key_size: usize = keys.map(|key| key.extent().size).sum();
        self.charge(key_size.saturating_mul(comparisons) / KEYS_PER_STEP)?;
        // Reject mixed key types, because sorting can panic without a total order.
        let mut is_integer = vec![true; ascending.len()];
        for (at, is_integer) in is_integer.iter_mut().enumerate() {
            let column = || keyed.iter().map(|(keys, _)| &keys[at]);
            let are_numbers =
                column().all(|key| matches!(key, Item::Null) || key.as_float().is_some());
            if !are_numbers && !column().all(|key| matches!(key, Item::Null | Item::Text(_))) {
                return Err("sort keys must be all numbers or all strings".into());
            }
            *is_integer = !column().any(|key| matches!(key, Item::Float(_)));
        }
        let order = |a: &Item, b: &Item, is_integer: bool| match (a.as_float(), b.as_float()) {
            (Some(a), Some(b)) if !is_integer => a.total_cmp(&b),
            _ => a.compare(b).unwrap_or(Ordering::Equal),
        };
        keyed.sort_by(|(a, _), (b, _)| {
            let columns = a.iter().zip(b).zip(ascending.iter().zip(&is_integer));
            let orders = columns.map(|((a, b), (is_ascending, is_integer))| {
                let order = order(a, b, *is_integer);
                if *is_ascending {
                    order
                } else {
                    order.reverse()
                }
            });
            orders.fold(Ordering::Equal, Ordering::then)
        });
        let (keys, items) = keyed.into_iter().unzip();
        self.sorted_collection(Shape::Sequence, items, SortKeys { keys, ascending })
    }
}

/// Computes the nesting depth and total size of a list or map that contains `items`. Fails if
/// either exceeds its limit.
fn container_extent<'i>(items: impl Iterator<Item = &'i Item>) -> YaqlResult<Extent> {
    let mut total = Extent { depth: 1, size: 1 };
    for extent in items.map(Item::extent) {
        total.depth = total.depth.max(extent.depth + 1);
        total.size = total.size.saturating_add(extent.size);
    }
    if total.depth > MAX_VALUE_DEPTH {
        return Err(
            format!("lists and maps are nested more than {MAX_VALUE_DEPTH} levels deep").into(),
        );
    }
    if total.size > MAX_VALUE_SIZE {
        Err(
            format!("a value in the expression has more than {MAX_VALUE_SIZE} nested elements")
                .into(),
        )
    } else {
        Ok(total)
    }
}
