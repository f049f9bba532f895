//! Tests of the result that `up` reports when only a data source has changed.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use super::{Project, assert_says};

const RESOURCES: &str = "  source:
    type: Anneal::Http
    properties: { url: 'http://ADDRESS/', read: { path: '' }, attributes: { version: /version } }
  page:
    type: Anneal::File
    properties: { path: HOME/page, content: { get_attr: [source, version] } }
";

/// Serves `version` as JSON until the test process exits, and returns the server's address.
fn serve(version: Arc<AtomicU32>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = listener.local_addr().expect("an address").to_string();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let head = BufReader::new(&stream).lines().map_while(Result::ok);
            head.take_while(|line| !line.is_empty()).for_each(drop);
            let body = format!(r#"{{"version":"v{}"}}"#, version.load(Ordering::SeqCst));
            let head = "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length";
            let _ = write!(stream, "{head}: {}\r\n\r\n{body}", body.len());
        }
    });
    address
}

#[test]
fn up_reports_no_changes_only_if_the_data_source_is_unchanged() {
    let version = Arc::new(AtomicU32::new(0));
    let resources = RESOURCES.replace("ADDRESS", &serve(Arc::clone(&version)));
    for project in [Project::local(&resources), Project::in_cluster(&resources)] {
        project.run("up app.yaml", 0);
        // Repeat to catch a race: whether `up` wrongly prints "No changes" depends on how quickly
        // the update completes.
        for next in 1..=3 {
            version.store(next, Ordering::SeqCst);
            assert_says(
                &project.run("up app.yaml", 0),
                &["updated: page"],
                &["No changes"],
            );
            let page = fs::read_to_string(project.path("page")).expect("a file");
            assert_eq!(page, format!("v{next}"));
        }
        assert_says(&project.run("up app.yaml", 0), &[], &["updated"]);
    }
}
