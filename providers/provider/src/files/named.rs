//! What files and directories have in common: an object with a path and a mode, made exclusively, known by its mark,
//! and deleted only if it carries that.

use std::fs;
use std::io;
use std::marker::PhantomData;
use std::path::{Path, PathBuf};

use async_trait::async_trait;
use rustix::process::geteuid;

use super::accounts::Accounts;
use super::mark::{Marks, Owner};
use super::mount::is_mount_point;
use super::object::{Object, Place};
use super::occupant::occupant_at;
use super::place::{
    absolute, absolute_for, as_id, before_effect, conflict, is_nothing, mounted, on_disk,
    out_of_time, parent, sync_parent, without_verdict,
};
use super::put::{begun_at, forget, put};
use super::read;
use super::seen::{Opened, Seen, see};
use crate::call::CallContext;
use crate::compare::Comparison;
use crate::failure::{Failure, Verdict};
use crate::identity::{Occupant, OccupantRequest};
use crate::path::PropertyPath;
use crate::provider::Provider;
use crate::read_values::{from_private, mode, text, to_private};
use crate::request::{
    Applied, ApplyRequest, ImportRequest, LookUpRequest, Made, Observed, Plan, PlanRequest, Prior,
    ReadRequest, Values,
};
use crate::schema::{Capabilities, Kind, OnChange, PropertySchema, Scope, TypeSchema, When};

/// The provider of one kind of object.
pub struct NamedProvider<T> {
    schemas: Vec<TypeSchema>,
    kind: PhantomData<fn() -> T>,
}

impl<T: Object> Default for NamedProvider<T> {
    fn default() -> Self {
        let mut schema = T::schema();
        let path = PropertySchema::new(
            "path",
            &[Kind::String],
            "Where it is. A relative path leads from where the engine ran when it first made one on its host.",
        )
            .required()
            .on_change(OnChange::Replace);
        let mode = PropertySchema::new("mode", &[Kind::Mode], "Its permissions, octal as written.")
            .default(format!("{:04o}", T::DEFAULT_MODE));
        let of_place = [path, mode].into_iter().chain(Accounts::schema());
        schema.properties = of_place.chain(schema.properties).collect();
        schema.scope = Scope::HostBound;
        // `cancels_safely` stays false: a call ends within a moment, so there is nothing to be gained.
        schema.capabilities = Capabilities {
            honours_keys: When::Always,
            named: true,
            ..Capabilities::plain()
        };
        Self {
            schemas: vec![schema],
            kind: PhantomData,
        }
    }
}

/// The object as wanted, without a call. A path that is still as it was given means the same place, wherever the engine runs now.
fn planned<T: Object>(properties: &Values, was: Option<&T>) -> Result<T, Failure> {
    placed(properties, was, absolute)
}

/// The same on behalf of a call.
fn wanted<T: Object>(
    ctx: &CallContext,
    properties: &Values,
    was: Option<&T>,
) -> Result<T, Failure> {
    placed(properties, was, |path| absolute_for(ctx, path))
}

fn placed<T: Object>(
    properties: &Values,
    was: Option<&T>,
    absolute: impl FnOnce(&str) -> Result<PathBuf, Failure>,
) -> Result<T, Failure> {
    let path_as_given = text(properties, "path")?;
    let same = was
        .map(Object::place)
        .filter(|was| was.path_as_given == path_as_given);
    let place = Place {
        path: match same {
            Some(was) => was.path.clone(),
            None => absolute(&path_as_given)?,
        },
        path_as_given,
        mode: mode(properties, "mode", T::DEFAULT_MODE)?,
        accounts: Accounts::of(properties)?,
        object: was.and_then(|was| was.place().object),
    };
    T::of(properties, place)
}

pub(super) fn made<T: Object>(wanted: &T) -> Made {
    let path = as_id(&wanted.place().path);
    let mut attributes = wanted.attributes();
    attributes.insert("path".to_owned(), path.clone().into());
    Made {
        physical_id: path,
        attributes,
        private: to_private(wanted),
        ..Made::default()
    }
}

#[async_trait]
impl<T: Object> Provider for NamedProvider<T> {
    fn schemas(&self) -> &[TypeSchema] {
        &self.schemas
    }

    async fn plan(&self, request: PlanRequest<'_>) -> Result<Plan, Failure> {
        let Some(prior) = request.prior else {
            return Ok(Plan::create());
        };
        let mut compared = Comparison::new(&request);
        if let Some(was) = from_private::<T>(prior.private) {
            let (properties, place) = (request.properties, was.place());
            compared.property("path", OnChange::Replace, || {
                Ok(!is_at(
                    place,
                    &planned::<T>(properties, Some(&was))?.place().path,
                ))
            })?;
            was.compare(properties, &mut compared)?;
            compared.property("mode", OnChange::InPlace, || {
                Ok(mode(properties, "mode", T::DEFAULT_MODE)? != place.mode)
            })?;
            place.accounts.compare(properties, &mut compared)?;
        }
        Ok(compared.into_plan())
    }

    async fn apply(
        &self,
        ctx: &CallContext,
        request: ApplyRequest<'_>,
    ) -> Result<Applied, Failure> {
        let call = ctx.clone();
        match request {
            ApplyRequest::Create { properties, .. } => {
                let wanted = wanted::<T>(ctx, properties, None)?;
                on_disk(move || create(&call, wanted)).await
            }
            ApplyRequest::Update {
                prior, properties, ..
            } => {
                let was = from_private::<T>(prior.private);
                let wanted = wanted::<T>(ctx, properties, was.as_ref())?;
                if moved(prior, was.as_ref(), &wanted) {
                    return Ok(Applied::NeedsReplace {
                        because: vec![PropertyPath::property("path")],
                    });
                }
                on_disk(move || update(&call, wanted)).await
            }
            ApplyRequest::Delete { prior, .. } => {
                let known = from_private::<T>(prior.private);
                let path = path_of(ctx, prior.physical_id, known.as_ref())?;
                on_disk(move || delete(&call, &path, known.as_ref())).await
            }
        }
    }

    async fn read(&self, ctx: &CallContext, request: ReadRequest<'_>) -> Result<Observed, Failure> {
        let prior = request.prior;
        let aimed = request.aim.and_then(|aim| aim.properties);
        let made_to_be = from_private::<T>(prior.private);
        let should_be = match (aimed, prior.properties) {
            (Some(aimed), _) => Some(wanted(ctx, aimed, made_to_be.as_ref())?),
            // The properties tell more than what was kept of them, if they are the same.
            (None, Some(properties)) => {
                let told = wanted::<T>(ctx, properties, made_to_be.as_ref()).ok();
                let told = told.filter(|told| to_private(told) == prior.private);
                told.or_else(|| made_to_be.clone())
            }
            (None, None) => made_to_be.clone(),
        };
        let path = path_of(ctx, prior.physical_id, made_to_be.as_ref())?;
        let call = ctx.clone();
        on_disk(move || read::owned(&call, &path, should_be)).await
    }

    async fn read_external(
        &self,
        ctx: &CallContext,
        request: ReadRequest<'_>,
    ) -> Result<Observed, Failure> {
        let prior = request.prior;
        let declared = request.aim.map_or(prior.properties, |aim| aim.properties);
        let mut properties = declared.cloned().unwrap_or_default();
        properties.insert("path".to_owned(), prior.physical_id.into());
        let wanted = wanted(ctx, &properties, from_private::<T>(prior.private).as_ref())?;
        on_disk(move || read::external(wanted)).await
    }

    async fn look_up(
        &self,
        ctx: &CallContext,
        request: LookUpRequest<'_>,
    ) -> Result<Option<String>, Failure> {
        let path = match request.properties {
            Some(properties) => Some(absolute_for(ctx, &text(properties, "path")?)?),
            None => None,
        };
        let call = ctx.clone();
        on_disk(move || {
            // What this host has no record of was never begun.
            let path = match path {
                None => begun_at(&call)?,
                path => path,
            };
            let Some(path) = path else {
                return Ok(None);
            };
            Ok((owner(&call, &path)? == Some(Owner::Ours)).then(|| as_id(&path)))
        })
        .await
    }

    async fn left_by_another_cluster(
        &self,
        ctx: &CallContext,
        request: LookUpRequest<'_>,
    ) -> Result<Option<String>, Failure> {
        let Some(properties) = request.properties else {
            return Ok(None);
        };
        let path = absolute_for(ctx, &text(properties, "path")?)?;
        let call = ctx.clone();
        on_disk(move || {
            let left = match owner(&call, &path)? {
                Some(Owner::Other(instance_id)) => call.is_of_another_cluster(&instance_id),
                _ => false,
            };
            Ok(left.then(|| as_id(&path)))
        })
        .await
    }

    fn duplicate_risk(&self, _type_name: &str, _properties: &Values) -> Option<String> {
        None
    }

    async fn occupant(
        &self,
        ctx: &CallContext,
        request: OccupantRequest<'_>,
    ) -> Result<Option<Occupant>, Failure> {
        let wanted = wanted::<T>(ctx, request.properties, None)?;
        if !request.importing && !wanted.takes_over() {
            return Ok(None);
        }
        let call = ctx.clone();
        on_disk(move || Ok(occupant_at(&call, wanted.place()))).await
    }

    async fn import(&self, ctx: &CallContext, request: ImportRequest<'_>) -> Result<Made, Failure> {
        let wanted = wanted::<T>(ctx, request.properties, None)?;
        if absolute_for(ctx, request.physical_id)? != wanted.place().path {
            return Err(Failure::refused(format!(
                "the property `path` is not the path of the {} to import",
                T::NOUN
            )));
        }
        let call = ctx.clone();
        on_disk(move || import(&call, wanted)).await
    }
}

fn moved<T: Object>(prior: Prior<'_>, was: Option<&T>, wanted: &T) -> bool {
    let path = &wanted.place().path;
    match was {
        Some(was) => !is_at(was.place(), path),
        None => prior.physical_id.is_some_and(|id| id != as_id(path)),
    }
}

/// Whether a path leads to this place, however it is written and by whatever links. To take it for another would be to
/// delete what is there with the old one.
pub(super) fn is_at(place: &Place, path: &Path) -> bool {
    let whole = |path: &Path| {
        Some((
            fs::canonicalize(parent(path)).ok()?,
            path.file_name()?.to_owned(),
        ))
    };
    place.path == path || whole(path).is_some_and(|found| whole(&place.path) == Some(found))
}

fn path_of<T: Object>(
    ctx: &CallContext,
    physical_id: Option<&str>,
    known: Option<&T>,
) -> Result<PathBuf, Failure> {
    if let Some(id) = physical_id {
        return absolute(id);
    }
    let path = match known {
        Some(known) => Some(known.place().path.clone()),
        None => begun_at(ctx)?,
    };
    path.ok_or_else(|| Failure::refused(format!("the path of the {} is not known", T::NOUN)))
}

/// Whose the object at `path` is; none if nothing is there.
pub(super) fn owner(ctx: &CallContext, path: &Path) -> Result<Option<Owner>, Failure> {
    match Marks::of(ctx).owner(path, &ctx.instance_id) {
        Ok(owner) => Ok(Some(owner)),
        Err(error) if is_nothing(&error) => Ok(None),
        Err(error) => Err(before_effect("look at", path, &error)),
    }
}

fn create<T: Object>(ctx: &CallContext, mut wanted: T) -> Result<Applied, Failure> {
    let path = &wanted.place().path.clone();
    match owner(ctx, path)? {
        // An earlier attempt at the same effect made it.
        Some(Owner::Ours) => return update(ctx, wanted),
        Some(there) if !wanted.takes_over() => {
            return Ok(conflict(path, &there, T::CONFLICT_HINT));
        }
        Some(there) if !T::REMADE => return take_over(ctx, &wanted, &there),
        _ => {}
    }
    let exclusive = !(wanted.takes_over() && T::REMADE);
    match put(ctx, &mut wanted, exclusive) {
        Ok(true) => return Ok(Applied::Done(made(&wanted))),
        Err(failure) if failure.verdict != Verdict::NothingDone => return Err(failure),
        placed => {
            forget(ctx);
            placed?;
        }
    }
    let there = owner(ctx, path)?.unwrap_or(Owner::Nobody);
    Ok(conflict(path, &there, T::CONFLICT_HINT))
}

/// An object that is there becomes this instance's, with all that is in it.
fn take_over<T: Object>(ctx: &CallContext, wanted: &T, there: &Owner) -> Result<Applied, Failure> {
    match right_content(&wanted.place().path, wanted)? {
        Some(opened) => {
            adjust(ctx, wanted, there, &opened)?;
            Ok(Applied::Done(made(wanted)))
        }
        None => Ok(conflict(&wanted.place().path, there, "")),
    }
}

fn update<T: Object>(ctx: &CallContext, mut wanted: T) -> Result<Applied, Failure> {
    let path = &wanted.place().path.clone();
    let owner = match owner(ctx, path)? {
        Some(Owner::Nobody) if is_covered::<T>(path) => return Ok(Applied::Done(made(&wanted))),
        // An editor puts a new file in the place of the old one. A directory without our mark is another's.
        Some(Owner::Nobody) if !T::REMADE => return Ok(Applied::Gone),
        None | Some(Owner::Other(_)) => return Ok(Applied::Gone),
        Some(owner) => owner,
    };
    match right_content(path, &wanted)?.filter(|_| owner == Owner::Ours) {
        Some(there) => {
            adjust(ctx, &wanted, &owner, &there)?;
            recognize(&mut wanted, &there);
        }
        None if T::REMADE => {
            put(ctx, &mut wanted, false)?;
        }
        None => {
            let message = format!("{} is no {} any more", path.display(), T::NOUN);
            return Err(Failure::refused(message));
        }
    }
    Ok(Applied::Done(made(&wanted)))
}

/// What carries our mark and is the engine's own was put there by it, also if the call that did so was lost: nobody else could
/// have made it.
pub(super) fn recognize<T: Object>(wanted: &mut T, there: &Opened) {
    if there.holders.0 == geteuid().as_raw() {
        wanted.place_mut().object = Some(there.identity);
    }
}

/// Whether something is mounted over a directory, which is still there beneath.
fn is_covered<T: Object>(path: &Path) -> bool {
    !T::REMADE && is_mount_point(path)
}

/// What is there, if all of it but the mode and the mark is as wanted.
fn right_content<T: Object>(path: &Path, wanted: &T) -> Result<Option<Opened>, Failure> {
    let seen = match see(path) {
        // One that may not even be read can still be made anew.
        Err(error) if T::REMADE && error.kind() == io::ErrorKind::PermissionDenied => {
            return Ok(None);
        }
        seen => seen.map_err(|error| before_effect("read", path, &error))?,
    };
    let Seen::Open(mut there) = seen else {
        return Ok(None);
    };
    if !T::is_kind(&there) {
        return Ok(None);
    }
    let differs = wanted
        .examine(&mut there, &mut made(wanted))
        .map_err(|error| before_effect("read", path, &error))?;
    Ok(differs.is_none().then_some(there))
}

/// Sets the mark, the owner, the group and the mode of what is there.
fn adjust<T: Object>(
    ctx: &CallContext,
    wanted: &T,
    owner: &Owner,
    there: &Opened,
) -> Result<(), Failure> {
    let Place {
        path,
        mode,
        accounts,
        ..
    } = wanted.place();
    let is_theirs = accounts.differences(there.holders).is_empty();
    if (owner, there.mode, is_theirs) == (&Owner::Ours, *mode, true) {
        return Ok(());
    }
    if !ctx.may_act() {
        return Err(out_of_time());
    }
    if *owner != Owner::Ours {
        Marks::of(ctx)
            .put(&there.handle, path, &ctx.instance_id)
            .map_err(|error| before_effect("mark", path, &error))?;
    }
    accounts
        .give(&there.handle)
        .map_err(|error| before_effect("change the owner of", path, &error))?;
    // Last, since what is given away loses some of its mode.
    there
        .set_mode(*mode)
        .map_err(|error| before_effect("change the mode of", path, &error))
}

fn delete<T: Object>(
    ctx: &CallContext,
    path: &Path,
    known: Option<&T>,
) -> Result<Applied, Failure> {
    if !ctx.may_act() {
        return Err(out_of_time());
    }
    let owner = owner(ctx, path)?;
    if owner == Some(Owner::Nobody) && is_covered::<T>(path) {
        return Err(mounted(path));
    }
    if owner != Some(Owner::Ours) {
        forget(ctx);
        return Ok(Applied::Gone);
    }
    let was_there = T::remove(ctx, path, known)?;
    Marks::of(ctx).forget(path);
    forget(ctx);
    sync_parent(path)
        .map_err(|error| without_verdict("make durable the deletion of", path, &error))?;
    Ok(if was_there {
        Applied::Deleted
    } else {
        Applied::Gone
    })
}

fn import<T: Object>(ctx: &CallContext, mut wanted: T) -> Result<Made, Failure> {
    let path = &wanted.place().path.clone();
    let seen = see(path).map_err(|error| before_effect("open", path, &error))?;
    let mut there = match seen {
        Seen::Open(there) if T::is_kind(&there) => there,
        Seen::Open(_) | Seen::Other(_) => {
            let message = format!("{} is no {}", path.display(), T::NOUN);
            return Err(Failure::refused(message));
        }
    };
    Marks::of(ctx)
        .put(&there.handle, path, &ctx.instance_id)
        .map_err(|error| before_effect("mark", path, &error))?;
    wanted.place_mut().object = Some(there.identity);
    let mut made = made(&wanted);
    wanted
        .examine(&mut there, &mut made)
        .map_err(|error| before_effect("read", path, &error))?;
    Ok(made)
}
