//! A root module of the generated repository, and its files.

use crate::team::Team;

/// The number of consecutive roots that belong to a team and share a source.
const GROUP_SIZE: usize = 5;

/// A root module. Each root calls the shared module, which manages a database and an app.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Root {
    /// The team that owns the root.
    pub team: Team,
    /// The name of the root's directory and stack, which no other team uses.
    pub name: String,
    /// The root whose output this root reads. A source reads no other root.
    pub source: Option<Box<Root>>,
    /// Whether the root has a `local-exec` provisioner, which runs a script of the repository.
    pub has_provisioner: bool,
}

/// A change of a root's configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Edit {
    /// Updates the database, and thereby the output that other roots read.
    ResizeDatabase,
    /// Updates the app, which is applied after the database.
    ResizeApp,
    /// Replaces the app.
    MoveApp,
    /// Runs the provisioner again, if the root has a provisioner.
    Rebuild,
}

/// The values that edits change.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Values {
    pub(super) database_size: u64,
    pub(super) app_size: u64,
    pub(super) zone: u64,
    build: u64,
}

impl Edit {
    /// All kinds of edits.
    pub const ALL: [Self; 4] = [
        Self::ResizeDatabase,
        Self::ResizeApp,
        Self::MoveApp,
        Self::Rebuild,
    ];
}

impl Values {
    pub(super) fn edit(&mut self, edit: Edit) {
        *match edit {
            Edit::ResizeDatabase => &mut self.database_size,
            Edit::ResizeApp => &mut self.app_size,
            Edit::MoveApp => &mut self.zone,
            Edit::Rebuild => &mut self.build,
        } += 1;
    }
}

impl Root {
    /// Returns a root without a source and without a provisioner.
    pub fn plain(team: Team, number: usize) -> Self {
        Self {
            team,
            name: format!("{}-{number:03}", team.namespace()),
            source: None,
            has_provisioner: false,
        }
    }

    /// Returns `count` roots in groups of five, which alternate between the teams. In each group,
    /// the second root reads the first, and the third reads the first root of the previous group,
    /// which belongs to the other team. The third and the fourth have a provisioner.
    pub fn mixed(count: usize) -> Vec<Self> {
        let plain = |number| Self::plain(Team::ALL[number / GROUP_SIZE % 2], number);
        let root = |number: usize| {
            let position = number % GROUP_SIZE;
            let first = number - position;
            let source = match position {
                1 => Some(first),
                2 => Some(first.saturating_sub(GROUP_SIZE)),
                _ => None,
            };
            Self {
                source: source.map(|number| Box::new(plain(number))),
                has_provisioner: matches!(position, 2 | 3),
                ..plain(number)
            }
        };
        (0..count).map(root).collect()
    }

    /// Returns the root's directory within the repository.
    pub fn directory(&self) -> String {
        format!("teams/{}/{}", self.team.namespace(), self.name)
    }

    /// Returns the names and contents of the files that no edit changes.
    pub(super) fn fixed_files(&self) -> Vec<(&'static str, String)> {
        let mut files = vec![("main.tf", include_str!("root.tf").to_owned())];
        if self.has_provisioner {
            files.push(("build.tf", include_str!("build.tf").to_owned()));
        }
        if let Some(source) = &self.source {
            let text = format!(
                r#"data "terraform_remote_state" "source" {{
  backend = "anneal"
  config  = {{ namespace = "{}", stack = "{}" }}
}}
"#,
                source.team.namespace(),
                source.name
            );
            files.push(("source.tf", text));
        }
        files
    }

    /// Returns the content of the file that holds `values`.
    pub(super) fn values_file(&self, values: Values) -> String {
        let name = &self.name;
        let Values {
            database_size,
            app_size,
            zone,
            build,
        } = values;
        let upstream = match self.source {
            Some(_) => "data.terraform_remote_state.source.outputs.database_size",
            None => "0",
        };
        format!(
            r#"locals {{
  name          = "{name}"
  database_size = {database_size}
  app_size      = {app_size}
  zone          = {zone}
  build         = {build}
  upstream      = {upstream}
}}
"#
        )
    }
}
