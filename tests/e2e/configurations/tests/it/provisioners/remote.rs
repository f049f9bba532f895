//! `remote-exec` and `file`, against OpenSSH's server.

use std::fs;
use std::net::TcpListener;
use std::os::fd::OwnedFd;
use std::process::Command;
use std::thread;

use anneal_test_configurations::Project;
use anneal_test_support::{
    Daemon, Launch, MemberProcess, TEST_TIMEOUT, eventually, outlast_leases, script, wait_for_path,
};

use super::events;
use crate::leases::apply_without_interruption;

fn run(command: &mut Command) -> String {
    let output = command.output().expect("OpenSSH is installed");
    assert!(output.status.success(), "{command:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}

/// Creates a project with an SSH server that accepts the keys `rsa` and `ed25519` for the current
/// user. The server drops the first connection, as a booting machine would.
///
/// `body` becomes part of a resource with a `connection` block. `local.remote` is the directory
/// `../remote`.
fn project(body: &str) -> Project {
    let project = Project::new("");
    project.write("../remote/keep", "");
    for (name, kind) in [
        ("host", "ed25519"),
        ("host_ecdsa", "ecdsa"),
        ("ed25519", "ed25519"),
    ] {
        let arguments = ["-q", "-N", "", "-t", kind, "-f"];
        run(Command::new("ssh-keygen")
            .args(arguments)
            .arg(project.path(name)));
    }
    // Generate the RSA key in PEM format, as Terraform's `tls_private_key.private_key_pem` provides
    // it.
    let arguments = ["-q", "-N", "", "-t", "rsa", "-b", "2048", "-m", "PEM", "-f"];
    run(Command::new("ssh-keygen")
        .args(arguments)
        .arg(project.path("rsa")));
    project.write(
        "authorized",
        &(project.read("rsa.pub") + &project.read("ed25519.pub")),
    );
    let port = start_server(&project);
    let user = run(Command::new("id").arg("-un"));
    let remote = project.path("../remote");
    let source = format!(
        r#"
locals {{ remote = {remote:?} }}
resource "terraform_data" "a" {{
  input = "127.0.0.1"
  connection {{
    host        = self.output
    port        = {port}
    user        = "{user}"
    agent       = false
    private_key = file("ed25519")
    script_path = "${{local.remote}}/script %RAND%.sh"
  }}
{body}
}}"#
    );
    project.write("main.tf", &source);
    project
}

/// Runs `sshd` in inetd mode, so that no process outlives its connection. Returns the port.
fn start_server(project: &Project) -> u16 {
    // `sshd` requires `/run/sshd` only when it runs as root. Other users cannot create the
    // directory, so ignore the error.
    let _ = fs::create_dir_all("/run/sshd");
    let [host, ecdsa, authorized] = ["host", "host_ecdsa", "authorized"].map(|it| project.path(it));
    let settings = format!(
        "HostKey {host:?}\nHostKey {ecdsa:?}\nAuthorizedKeysFile {authorized:?}\nStrictModes no\n\
         UsePAM no\nPasswordAuthentication no\nKbdInteractiveAuthentication no\nPermitUserRC no\n"
    );
    project.write("../sshd_config", &settings);
    let (config, log) = (project.path("../sshd_config"), project.path("../sshd.log"));
    let program = run(&mut script("sshd.sh"));
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    thread::spawn(move || {
        for stream in listener.incoming().flatten().skip(1) {
            let mut server = Command::new(&program);
            server.args(["-i", "-f"]).arg(&config).arg("-E").arg(&log);
            server.stdin(OwnedFd::from(stream.try_clone().unwrap()));
            server.stdout(OwnedFd::from(stream));
            thread::spawn(move || server.status().expect("sshd starts"));
        }
    });
    port
}

#[test]
fn files_are_copied_and_scripts_run_in_order() {
    let project = project(
        r#"
  provisioner "file" {
    content     = "id ${self.output}"
    destination = "${local.remote}/it's"
  }
  provisioner "file" {
    source      = "site"
    destination = local.remote
  }
  provisioner "file" {
    source      = "site/"
    destination = "${local.remote}/flat"
  }
  provisioner "file" {
    source      = "site/large"
    destination = "${local.remote}/copy"
  }
  provisioner "remote-exec" {
    inline = ["cd ${local.remote}", "cat site/css/a > log", "echo printed-$((6 * 7))"]
  }
  provisioner "remote-exec" {
    scripts = ["append.sh", "append.sh"]
    connection {
      private_key = file("rsa")
      host_key    = file("host_ecdsa.pub")
    }
  }"#,
    );
    let large = "0123456789".repeat(500_000);
    project.write("site/large", &large);
    project.write("site/css/a", "a\n");
    project.write("append.sh", "echo b >> \"$(dirname \"$0\")/log\"");
    project.apply();
    assert_eq!(project.read("../remote/it's"), "id 127.0.0.1");
    assert_eq!(project.read("../remote/flat/css/a"), "a\n");
    assert_eq!(project.read("../remote/log"), "a\nb\nb\n");
    assert!(project.read("../remote/copy") == large);
    assert!(events(&project).contains("printed-42"));
    let left = run(Command::new("ls").arg(project.path("../remote")));
    assert!(!left.contains("script"), "{left}");
    project.assert_no_changes();
}

#[test]
fn remote_errors_name_their_cause() {
    let project = project("");
    let base = project.read("main.tf");
    let exec = |connection: &str| {
        format!(
            "provisioner \"remote-exec\" {{\n inline = [\"echo reason\", \"exit 7\"]\n\
             connection {{\n{connection}\n}}\n}}"
        )
    };
    let upload = "provisioner \"file\" {\n source = \"large\"\n\
                  destination = \"${local.remote}/missing/a\"\n}";
    project.write("large", &"0123456789".repeat(500_000));
    for (provisioner, expected) in [
        (exec(""), "the script exited with status 7"),
        (
            exec("timeout = \"3s\"\nhost_key = file(\"rsa.pub\")"),
            "does not match",
        ),
        (
            exec("timeout = \"3s\"\nprivate_key = file(\"host\")"),
            "rejected the credentials",
        ),
        (exec("private_key = \"nonsense\""), "`private_key` is not"),
        (upload.to_owned(), "missing/a exited with status"),
    ] {
        let open = base.strip_suffix('}').unwrap();
        project.write("main.tf", &format!("{open}{provisioner}\n}}"));
        let error = project.fails(&["apply", "--yes"]);
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn agent_logs_in_through_a_bastion_unless_host_access_is_denied() {
    let mut project = project(
        r#"
  provisioner "remote-exec" {
    inline = ["touch ${local.remote}/done"]
    connection {
      private_key      = ""
      agent            = true
      bastion_host     = "127.0.0.1"
      bastion_host_key = file("host.pub")
    }
  }"#,
    );
    let socket = project.path("../agent");
    let mut agent = Command::new("ssh-agent");
    agent.args(["-D", "-a"]).arg(&socket);
    let _agent = Daemon::spawn(&agent, &project.path("../agent.log"));
    wait_for_path(&socket);
    run(Command::new("ssh-add")
        .arg(project.path("rsa"))
        .env("SSH_AUTH_SOCK", &socket));
    run(project
        .anneal()
        .command(&["apply", "--yes"])
        .env("SSH_AUTH_SOCK", &socket));
    assert!(project.path("../remote/done").exists());
    assert_eq!(
        project
            .read("../sshd.log")
            .matches("Accepted publickey")
            .count(),
        2
    );

    let mut variables = project.variables();
    variables.push(("SSH_AUTH_SOCK".into(), socket.display().to_string()));
    let member = MemberProcess::start(Launch {
        variables,
        ..Launch::new(project.path("../member"))
    });
    project.member.insert(member).wait_until_serving();
    project.ok(&["namespace", "set", "default", "--host-access=deny"]);
    project.edit("bastion_host ", "timeout = \"3s\"\nbastion_host ");
    let error = project.fails(&["apply", "--yes", "--start-empty"]);
    assert!(error.contains("rejected the credentials"), "{error}");
}

#[test]
fn commands_stop_with_the_member() {
    let script = "echo $$ > ${local.remote}/new; mv ${local.remote}/new ${local.remote}/pid; \
                  exec tail -f /dev/null";
    for provisioner in [
        format!("provisioner \"local-exec\" {{ command = \"{script}\" }}"),
        format!("provisioner \"remote-exec\" {{ inline = [\"{script}\"] }}"),
    ] {
        let project = project(&provisioner);
        let apply = project.anneal().command(&["apply", "--yes"]);
        let mut apply = Daemon::spawn(&apply, &project.path("../apply.log"));
        wait_for_path(&project.path("../remote/pid"));
        let command = format!("/proc/{}/cmdline", project.read("../remote/pid").trim());
        apply.kill();
        eventually(
            "the command has ended",
            TEST_TIMEOUT,
            || match fs::read_to_string(&command).unwrap_or_default() {
                running if running.is_empty() => Ok(()),
                running => Err(running),
            },
        );
    }
}

#[test]
fn remote_command_outlasts_leases() {
    outlast_leases(|flags, time| {
        let seconds = time.as_secs();
        let body = format!("provisioner \"remote-exec\" {{ inline = [\"sleep {seconds}\"] }}");
        apply_without_interruption(&mut project(&body), flags, |_| {})
    });
}
