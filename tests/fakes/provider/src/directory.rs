//! A backend that stores each object as a JSON file, selected by an `endpoint` of the form
//! `file://DIRECTORY`. The recordings in `tests/released/` use this backend, because files can be
//! archived with a data directory and need no server at a fixed port.

use std::path::Path;
use std::{fs, io};

use reqwest::Method;
use serde_json::{Value as Json, json};

/// Answers a request as the simulated cloud would. Returns `None` if the object does not exist.
///
/// An object's id is also its file name: the object's name, a dot and `unique`. A repeated create
/// therefore leaves a second file.
pub(crate) fn handle(
    directory: &Path,
    method: &Method,
    id: Option<&str>,
    body: Option<Json>,
    unique: &str,
) -> io::Result<Option<Json>> {
    match (id, body) {
        (None, None) => Ok(Some(json!({ "items": list(directory)? }))),
        (None, Some(body)) => {
            let id = format!("{}.{unique}", body["name"].as_str().unwrap_or_default());
            write(directory, &id, body).map(Some)
        }
        (Some(id), _) if !directory.join(id).exists() => Ok(None),
        (Some(id), Some(body)) => write(directory, id, body).map(Some),
        (Some(id), None) if method == Method::DELETE => {
            fs::remove_file(directory.join(id))?;
            Ok(Some(Json::Null))
        }
        (Some(id), None) => read(&directory.join(id)).map(Some),
    }
}

/// Skips files that cannot be read as objects, because other providers share the directory.
fn list(directory: &Path) -> io::Result<Vec<Json>> {
    let entries = fs::read_dir(directory)?.flatten();
    Ok(entries.flat_map(|entry| read(&entry.path())).collect())
}

fn read(path: &Path) -> io::Result<Json> {
    Ok(serde_json::from_slice(&fs::read(path)?)?)
}

/// Replaces the file atomically, so that a concurrent read never sees a partial object.
fn write(directory: &Path, id: &str, mut object: Json) -> io::Result<Json> {
    object["id"] = id.into();
    let temporary = directory.with_extension(id);
    fs::write(&temporary, object.to_string())?;
    fs::rename(temporary, directory.join(id))?;
    Ok(object)
}
