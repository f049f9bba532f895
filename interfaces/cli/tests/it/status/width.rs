//! Tests that output fits a terminal with 80 columns, so that the terminal breaks no word.

use super::Project;
use crate::program::pty::Terminal;

const RESOURCES: &str = "  generated_administrator_password: { type: OS::Heat::RandomString }
  configuration_of_the_storefront:
    type: Anneal::File
    properties: { path: HOME/configuration-of-the-storefront.conf, content: x }
  database: { type: OS::Heat::TestResource, properties: { fail: true } }
";

#[test]
fn tables_and_details_fit_80_columns() {
    let project = Project::local(RESOURCES);
    project.run("up app.yaml", 3);
    for arguments in [
        "stack list",
        "stack show app",
        "stack resources app",
        "stack explain app",
        "resource show app database",
        "engine list",
        "cluster status",
        "provider list",
    ] {
        let (code, screen) = Terminal::start(project.directory.path(), arguments).finish();
        assert_eq!(code, 0, "{screen}");
        let fits = screen.lines().all(|line| line.chars().count() <= 80);
        assert!(fits, "{arguments}:\n{screen}");
    }
}
