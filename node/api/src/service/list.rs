//! Lists of stacks, by name or newest first. Only those on the page that is asked for are worked out.

use anneal_planner::submit::{namespace, stored_head};
use anneal_proto::v1;
use anneal_statemachine::{StateMachine, id::StackId, view::StackView};
use tonic::{Code, Status};

use super::{
    Api, operations,
    stack::{Seen, see},
    token,
};
use crate::{
    access::permit::Permit,
    status::{refused, status},
};

/// The stacks of a page, and the token of the next one; empty: there is none.
type Page = (Vec<StackId>, String);
/// Where a stack stands among all by age: when it was made, and its id.
type Age = (u64, StackId);

impl Api {
    pub(super) fn list_page(
        &self,
        message: &v1::ListStacksRequest,
        permit: &Permit,
    ) -> Result<v1::ListStacksReply, Status> {
        let only = match message.all_namespaces {
            true => None,
            false => Some(namespace(&message.namespace).map_err(refused)?),
        };
        if message.deleted {
            return Ok(operations::gone_stacks(self, message, permit, only));
        }
        let listing = Listing {
            message,
            permit,
            only,
            limit: token::page_items(message.page_size),
        };
        let (ids, next_page_token) = match message.newest_first {
            true => {
                let after = listing.begin_by_age()?;
                self.replica.read(|state| listing.by_age(state, after))
            }
            false => {
                let start = token::read::<2>(&message.page_token)?;
                self.replica
                    .read(|state| listing.by_name(state, start.as_ref()))
            }
        };
        let now_ms = self.replica.state_ms_now();
        // One at a time: a reason may take a look at many resources.
        let seen = ids
            .iter()
            .filter_map(|id| self.replica.read(|state| see(state, *id, now_ms)));
        Ok(v1::ListStacksReply {
            stacks: seen
                .map(|seen| self.described(seen, message.describe))
                .collect(),
            next_page_token,
        })
    }
}

impl Api {
    /// A stack of a list, with what its template says that it is if that is asked for.
    fn described(&self, seen: Seen, describe: bool) -> v1::Stack {
        let head = seen.head.filter(|_| describe);
        let head = head.and_then(|digest| stored_head(&self.replica, digest).ok());
        v1::Stack {
            description: head.unwrap_or_default().description,
            ..seen.stack
        }
    }
}

/// What is asked for.
struct Listing<'a> {
    message: &'a v1::ListStacksRequest,
    permit: &'a Permit,
    only: Option<&'a str>,
    /// Stacks on a page.
    limit: usize,
}

impl Listing<'_> {
    fn covers(&self, namespace: &str) -> bool {
        self.only.is_none_or(|only| *only == *namespace) && self.permit.covers(namespace)
    }

    fn has(&self, stack: &StackView<'_>) -> bool {
        let row = stack.row;
        operations::is_asked_for(self.message, &row.name, &row.options.tags)
    }

    /// `start`: the namespace and name of the last one before.
    fn by_name(&self, state: &StateMachine, start: Option<&[String; 2]>) -> Page {
        let mut found = Vec::new();
        let seen = state.namespaces().filter(|name| self.covers(name));
        let namespaces = seen.filter(|name| start.is_none_or(|[from, _]| ***name >= **from));
        for namespace in namespaces {
            let after = match start {
                Some([from, after]) if **from == **namespace => after.as_str(),
                _ => "",
            };
            let stacks = state.stacks_after(namespace, after);
            let fitting = stacks
                .filter_map(|id| state.stack(id))
                .filter(|it| self.has(it));
            found.extend(fitting.take(self.limit + 1 - found.len()));
            if found.len() > self.limit {
                break;
            }
        }
        let next = match found.get(self.limit.saturating_sub(1)) {
            Some(last) if found.len() > self.limit => {
                token::write(&[&last.row.namespace, &last.row.name])
            }
            _ => String::new(),
        };
        let ids = found.iter().take(self.limit).map(|stack| stack.id);
        (ids.collect(), next)
    }

    /// Where a list that is not asked for by an id goes on.
    fn begin_by_age(&self) -> Result<Option<Age>, Status> {
        let Some([made_ms, id]) = token::read::<2>(&self.message.page_token)? else {
            return Ok(None);
        };
        match (made_ms.parse(), id.parse()) {
            (Ok(made_ms), Ok(id)) => Ok(Some((made_ms, StackId(id)))),
            _ => Err(status(
                Code::InvalidArgument,
                "page_token",
                "this page token is none of ours",
            )),
        }
    }

    fn by_age(&self, state: &StateMachine, after: Option<Age>) -> Page {
        let namespaces = state.namespaces().filter(|name| self.covers(name));
        let stacks = namespaces
            .flat_map(|name| state.stacks_after(name, ""))
            .filter_map(|id| state.stack(id))
            .filter(|stack| self.has(stack));
        let mut found: Vec<Age> = stacks
            .map(|stack| (stack.row.created_wall_ms, stack.id))
            .collect();
        let after = match (after, self.message.after_id) {
            (None, 0) => None,
            (None, id) => match found.iter().find(|(_, found)| found.0 == id) {
                Some(age) => Some(*age),
                None => return Page::default(),
            },
            (after, _) => after,
        };
        found.retain(|age| after.is_none_or(|after| *age < after));
        found.sort_unstable_by(|a, b| b.cmp(a));
        let next = match found.get(self.limit.saturating_sub(1)) {
            Some((made_ms, id)) if found.len() > self.limit => {
                token::write(&[&made_ms.to_string(), &id.0.to_string()])
            }
            _ => String::new(),
        };
        let ids = found.iter().take(self.limit).map(|(_, id)| *id);
        (ids.collect(), next)
    }
}
