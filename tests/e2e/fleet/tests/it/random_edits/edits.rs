//! The kinds of edits, and how each changes the repository or a stack.

use anneal_test_fleet::{Call, Role, Team};
use anneal_test_harness::SeededRng;

use super::Trial;
use super::model::{Commit, Read, Root, SOURCES, object_at};

/// The number of values of a setting. With so few, edits often restore an applied value.
const VALUES: u64 = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Commit(Change),
    Revert,
    /// Commits a resource whose creation fails, and applies all roots. The next edit reverts it.
    FailCreate,
    /// Applies all roots while the cloud refuses the changes of one.
    FailApply,
    SeparateApply,
    TargetedApply,
    /// Applies an edit of one root from a branch, which is never merged.
    UnmergedApply,
    Taint,
    StateRemove,
    StateMove,
    DestroyMissing,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Change {
    Unrelated,
    Update,
    Replace,
    SharedModule,
    NestedModule,
    ModuleFile,
    AutomaticVariableFile,
    NamedVariableFile,
    CommonVariableFile,
    EnvironmentVariable,
    File,
    SharedFile,
    Template,
    FileSet,
    AddOrDeleteResource,
    MoveResource,
    MoveRoot,
    AddRoot,
    DeleteRoot,
    OutputWithReader,
    OptionalOutput,
    AddRead,
    DeleteRead,
}

impl Kind {
    pub(super) const ALL: [Self; 33] = [
        Self::Commit(Change::Unrelated),
        Self::Commit(Change::Update),
        Self::Commit(Change::Replace),
        Self::Commit(Change::SharedModule),
        Self::Commit(Change::NestedModule),
        Self::Commit(Change::ModuleFile),
        Self::Commit(Change::AutomaticVariableFile),
        Self::Commit(Change::NamedVariableFile),
        Self::Commit(Change::CommonVariableFile),
        Self::Commit(Change::EnvironmentVariable),
        Self::Commit(Change::File),
        Self::Commit(Change::SharedFile),
        Self::Commit(Change::Template),
        Self::Commit(Change::FileSet),
        Self::Commit(Change::AddOrDeleteResource),
        Self::Commit(Change::MoveResource),
        Self::Commit(Change::MoveRoot),
        Self::Commit(Change::AddRoot),
        Self::Commit(Change::DeleteRoot),
        Self::Commit(Change::OutputWithReader),
        Self::Commit(Change::OptionalOutput),
        Self::Commit(Change::AddRead),
        Self::Commit(Change::DeleteRead),
        Self::Revert,
        Self::FailCreate,
        Self::FailApply,
        Self::SeparateApply,
        Self::TargetedApply,
        Self::UnmergedApply,
        Self::Taint,
        Self::StateRemove,
        Self::StateMove,
        Self::DestroyMissing,
    ];
}

impl Change {
    /// Returns `None` if `commit` has nothing that this change could apply to.
    fn make(self, commit: &mut Commit, rng: &mut SeededRng) -> Option<()> {
        let candidates = commit.roots.iter().filter(|root| self.suits(root));
        let index = *rng.choose(&Vec::from_iter(candidates.map(|root| root.index)))?;
        let root = &mut commit.roots[index];
        match self {
            Self::Unrelated => commit.unrelated += 1,
            Self::Update => vary(&mut root.database, rng),
            Self::Replace => vary(&mut root.zone, rng),
            Self::SharedModule => vary(&mut commit.release, rng),
            Self::NestedModule => vary(&mut commit.nested_module, rng),
            Self::ModuleFile => vary(&mut commit.module_file, rng),
            Self::AutomaticVariableFile => vary(&mut root.automatic_variable, rng),
            Self::NamedVariableFile => vary(&mut root.named_variable, rng),
            Self::CommonVariableFile => vary(&mut commit.common_variable, rng),
            Self::EnvironmentVariable => vary(&mut commit.image, rng),
            Self::File => vary(&mut root.file, rng),
            Self::SharedFile => vary(&mut commit.shared_file, rng),
            Self::Template => vary(&mut root.template, rng),
            Self::FileSet => root.rules = &root.rules ^ &[rng.between(0, VALUES)].into(),
            Self::AddOrDeleteResource => root.has_disk = !root.has_disk,
            Self::MoveResource => root.renames += 1,
            Self::MoveRoot => vary(&mut root.folder, rng),
            Self::AddRoot | Self::DeleteRoot => root.is_present = !root.is_present,
            Self::OutputWithReader => {
                let source = source_for(index, rng);
                let outputs = &mut commit.roots[source].outputs;
                let name = format!("new{}", rng.between(0, 1000));
                outputs.insert(name.clone(), rng.between(1, VALUES));
                commit.roots[index].reads.insert(Read::new(source, &name));
            }
            Self::OptionalOutput => {
                let reads = Vec::from_iter(root.reads.iter().filter(|it| is_optional(it)));
                let source = rng.choose(&reads)?.source;
                let outputs = &mut commit.roots[source].outputs;
                if outputs.remove(Read::OPTIONAL).is_none() {
                    outputs.insert(Read::OPTIONAL.to_owned(), rng.between(1, VALUES));
                }
            }
            Self::AddRead => {
                let read = Read::new(source_for(index, rng), rng.choose(&Read::COMMON)?);
                return root.reads.insert(read).then_some(());
            }
            Self::DeleteRead => {
                let read = rng.choose(&Vec::from_iter(root.reads.clone()))?.clone();
                root.reads.remove(&read);
            }
        }
        Some(())
    }

    fn suits(self, root: &Root) -> bool {
        match self {
            Self::AddRoot => !root.is_present,
            _ if !root.is_present => false,
            Self::Update | Self::Replace => root.index < SOURCES,
            Self::NamedVariableFile => root.team() == Team::Web,
            Self::MoveResource => root.has_disk,
            Self::MoveRoot => root.has_backend(),
            Self::DeleteRoot => root.index >= SOURCES,
            Self::OutputWithReader | Self::AddRead => root.index > 0,
            Self::OptionalOutput => root.reads.iter().any(is_optional),
            Self::DeleteRead => root.reads.len() > 1,
            _ => true,
        }
    }
}

fn is_optional(read: &Read) -> bool {
    read.output == Read::OPTIONAL
}

fn source_for(reader: usize, rng: &mut SeededRng) -> usize {
    rng.between(0, reader.min(SOURCES) as u64) as usize
}

fn vary(value: &mut u64, rng: &mut SeededRng) {
    *value = (*value + rng.between(1, VALUES)) % VALUES;
}

impl Trial {
    /// Makes an edit, or returns `None` if no edit of this kind is possible now.
    pub(super) fn edit(&mut self, kind: Kind) -> Option<()> {
        match kind {
            Kind::Commit(change) => {
                let mut commit = self.head().clone();
                change.make(&mut commit, &mut self.rng)?;
                self.push(commit);
            }
            Kind::Revert => self.revert()?,
            Kind::FailCreate => {
                let root = self.push_to_a_root(|root, _| root.is_faulty = true)?;
                self.fail_apply(&root);
            }
            Kind::FailApply => self.apply_while_the_cloud_refuses()?,
            Kind::SeparateApply => self.apply_one(&[])?,
            Kind::TargetedApply => {
                let targets = ["-target=module.service", "-target=rehearsal_thing.settings"];
                let target = *self.rng.choose(&targets)?;
                self.apply_one(&[target])?;
            }
            Kind::UnmergedApply => {
                self.apply_one(&[])?;
                self.revert()?;
            }
            Kind::Taint | Kind::StateRemove | Kind::StateMove => self.edit_state(kind)?,
            Kind::DestroyMissing => self.destroy_missing()?,
        }
        Some(())
    }

    /// Chooses a root that has a stack, and that a separate command can plan.
    fn choose_root(&mut self) -> Option<Root> {
        let roots = self.head().present().filter(|root| {
            self.separate_plans[&root.index].is_ok() && !self.managed(root).is_empty()
        });
        let roots = Vec::from_iter(roots.cloned());
        self.rng.choose(&roots).cloned()
    }

    fn push_to_a_root(&mut self, change: impl FnOnce(&mut Root, &mut SeededRng)) -> Option<Root> {
        let mut root = self.choose_root()?;
        change(&mut root, &mut self.rng);
        let mut commit = self.head().clone();
        commit.roots[root.index] = root.clone();
        self.push(commit);
        Some(root)
    }

    fn apply_one(&mut self, flags: &[&str]) -> Option<()> {
        let root = self.push_to_a_root(|root, rng| {
            vary(&mut root.database, rng);
            vary(&mut root.file, rng);
        })?;
        self.apply_separately(&root, flags);
        Some(())
    }

    /// The update of the database may succeed, so the root can be left half applied.
    fn apply_while_the_cloud_refuses(&mut self) -> Option<()> {
        let root = self.choose_root()?;
        let object = *self.rng.choose(&["database", "app"])?;
        let objects = self.managed(&root);
        let body = &objects.iter().find(|it| it.name == object)?;
        // The cloud's object must differ from the commit, whichever edits are still unapplied.
        let mut commit = self.head().clone();
        let edited = &mut commit.roots[root.index];
        edited.database = (body.value + 1) % VALUES;
        if object == "app" {
            let mut zones = 0..VALUES;
            edited.zone = zones.find(|zone| body.place != Some(format!("zone-{zone}")))?;
        }
        self.push(commit);
        let stack = root.name();
        let matches = move |it: &Call| it.is_change() && it.stack == stack && it.name == object;
        let _refusal = self.fleet.gate.refuse(matches);
        self.fail_apply(&root);
        Some(())
    }

    fn edit_state(&mut self, kind: Kind) -> Option<()> {
        let root = self.choose_root()?;
        let job = self.job(Role::Operator, root.team());
        let tofu = |arguments: &[&str]| {
            let arguments = [&["tofu"], arguments].concat();
            job.run_in(&root.directory(), &arguments).succeeded()
        };
        tofu(&["init"]);
        let listing = tofu(&["state", "list"]).out;
        let addresses = listing.lines().filter(|it| !it.contains("data."));
        let address = *self.rng.choose(&Vec::from_iter(addresses))?;
        let object = object_at(address);
        println!("  {address} of {}", root.name());
        match kind {
            Kind::Taint => tofu(&["taint", address]),
            Kind::StateRemove => {
                let shown = tofu(&["state", "show", "-no-color", address]).out;
                let id = shown.lines().find(|it| it.trim().starts_with("id "));
                let id = id.and_then(|line| line.split('"').nth(1));
                self.forgotten.push(id.expect(&shown).to_owned());
                tofu(&["state", "rm", address])
            }
            _ => {
                let key = self.rng.next();
                let target = format!("rehearsal_thing.stray_{key}[\"{object}\"]");
                tofu(&["state", "mv", address, &target])
            }
        };
        Some(())
    }

    /// Spares the roots with a backend, which could not come back without a separate first apply.
    fn destroy_missing(&mut self) -> Option<()> {
        let mut roots = self.head().roots.iter();
        let root = roots
            .find(|root| !root.is_present && !root.has_backend() && !self.managed(root).is_empty());
        let root = root?.clone();
        self.require_no_changes();
        let job = self.job(Role::Operator, root.team());
        let destroy = job.run_in(".", &["destroy", &root.name(), "--yes"]);
        destroy.succeeded();
        assert_eq!(self.managed(&root), []);
        self.take_records();
        Some(())
    }
}
