//! `import`, `taint`, `untaint`, `state mv` and `state rm`.

use anneal_client::v1::{StateEdit, state_edit::Kind};
use anneal_tf_compatible_cli::command::{Edit, EditAction};
use anneal_tf_modules::address::InstanceAddress;

use super::{Tofu, print};
use crate::command::plan::edit::Edited;
use crate::exit::Outcome;

pub(super) async fn run(tofu: &Tofu<'_>, mut edit: Edit) -> Outcome {
    if let Some(note) = edit.action.skip_data_sources() {
        print(&note)?;
        if edit.action.is_empty() {
            return Ok(());
        }
    }
    let review = edit.request_review.then(|| "--request-review".to_owned());
    edit.native.extend(review);
    let plan = tofu.native_plan(&edit.native)?;
    let (edits, is_dry_run) = request(&edit.action);
    let resources = match Box::pin(plan.edit_state(tofu.ctx, edits, is_dry_run)).await? {
        Edited::ReviewRequested => return Ok(()),
        Edited::NoStack => None,
        Edited::Resources(resources) => Some(resources),
    };
    let addresses = resources.map(|resources| {
        let names = resources.iter().map(|resource| &*resource.name);
        Vec::from_iter(names.filter_map(InstanceAddress::from_resource_name))
    });
    print(&edit.action.report(addresses.as_deref())?)
}

/// Returns the edits, and whether to only plan them.
fn request(action: &EditAction) -> (Vec<StateEdit>, bool) {
    let edit = |kind: Kind, address: &str, argument: &str| StateEdit {
        kind: kind.into(),
        address: address.to_owned(),
        argument: argument.to_owned(),
    };
    match action {
        EditAction::Import { address, id } => (vec![edit(Kind::Import, address, id)], false),
        EditAction::Taint { address, .. } => (vec![edit(Kind::Taint, address, "")], false),
        EditAction::Untaint { address, .. } => (vec![edit(Kind::Untaint, address, "")], false),
        EditAction::Move { from, to, dry_run } => (vec![edit(Kind::Move, from, to)], *dry_run),
        EditAction::Remove { addresses, dry_run } => {
            let forget = |address: &String| edit(Kind::Forget, address, "");
            (addresses.iter().map(forget).collect(), *dry_run)
        }
    }
}
