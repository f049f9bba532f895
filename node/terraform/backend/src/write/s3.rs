//! Locks and writes a state in the `s3` backend. A backend may use a lock file, a DynamoDB table,
//! both or neither.

use md5::{Digest, Md5};
use reqwest::{Method, StatusCode};
use serde_json::json;

use super::{Content, Lock, Locking, with_json};
use crate::error::Error;
use crate::s3::S3;
use crate::transport::Request;

const LOCK_SUFFIX: &str = ".tflock";

pub(super) async fn lock(s3: &S3, lock: &Lock) -> Result<Locking, Error> {
    let mut locking = lock_file(s3, lock).await?;
    if locking == Locking::Taken {
        locking = lock_table(s3, lock).await?;
    }
    if locking != Locking::Taken {
        // Holding one lock while waiting for the other could block the other's holder.
        unlock(s3, lock).await?;
    }
    Ok(locking)
}

async fn lock_file(s3: &S3, lock: &Lock) -> Result<Locking, Error> {
    if !s3.settings.flag("use_lockfile")? {
        return Ok(Locking::Taken);
    }
    let request = put(s3, LOCK_SUFFIX, "lock_tags", lock.info.as_bytes())?;
    let response = s3.send(request.header("if-none-match", "*")).await?;
    if !matches!(
        response.status,
        StatusCode::PRECONDITION_FAILED | StatusCode::CONFLICT
    ) {
        return response.success().map(|_| Locking::Taken);
    }
    let held = s3.fetch(LOCK_SUFFIX).await?;
    Ok(lock.against(&held.map(|held| held.body).unwrap_or_default()))
}

async fn lock_table(s3: &S3, lock: &Lock) -> Result<Locking, Error> {
    let Some(table) = s3.settings.text("dynamodb_table")? else {
        return Ok(Locking::Taken);
    };
    let input = json!({
        "TableName": table,
        "Item": { "LockID": { "S": s3.lock_id }, "Info": { "S": lock.info } },
        "ConditionExpression": "attribute_not_exists(LockID)",
    });
    let response = s3.dynamodb("PutItem", input).await?;
    if response.code().as_deref() != Some("ConditionalCheckFailedException") {
        return response.success().map(|_| Locking::Taken);
    }
    Ok(lock.against(table_info(s3, &table).await?.as_bytes()))
}

/// Returns the information of the lock in `table`, which is empty if no lock exists.
async fn table_info(s3: &S3, table: &str) -> Result<String, Error> {
    let item = s3.item(table, &s3.lock_id).await?.unwrap_or_default();
    Ok(item["Info"]["S"].as_str().unwrap_or_default().to_owned())
}

/// Releases those of the two locks that have the id of `lock`.
pub(super) async fn unlock(s3: &S3, lock: &Lock) -> Result<(), Error> {
    let table = unlock_table(s3, lock).await;
    if s3.settings.flag("use_lockfile")?
        && let Some(held) = s3.fetch(LOCK_SUFFIX).await?
        && lock.against(&held.body) == Locking::Taken
    {
        let mut request = Request::new(Method::DELETE, s3.url(LOCK_SUFFIX)?);
        if let Some(tag) = held.header("etag") {
            request = request.header("if-match", tag);
        }
        s3.send(request).await?.success()?;
    }
    table
}

async fn unlock_table(s3: &S3, lock: &Lock) -> Result<(), Error> {
    let Some(table) = s3.settings.text("dynamodb_table")? else {
        return Ok(());
    };
    let info = table_info(s3, &table).await?;
    if lock.against(info.as_bytes()) != Locking::Taken {
        return Ok(());
    }
    let input = json!({
        "TableName": table,
        "Key": { "LockID": { "S": s3.lock_id } },
        "ConditionExpression": "Info = :own",
        "ExpressionAttributeValues": { ":own": { "S": info } },
    });
    s3.dynamodb("DeleteItem", input).await?.success().map(drop)
}

pub(super) async fn write(s3: &S3, before: &Content, state: &[u8]) -> Result<(), Error> {
    let request = put(s3, "", "state_tags", state)?;
    let request = match before.version("etag")? {
        Some(tag) => request.header("if-match", tag),
        None => request.header("if-none-match", "*"),
    };
    s3.send(request).await?.success()?;
    let Some(table) = s3.settings.text("dynamodb_table")? else {
        return Ok(());
    };
    // Terraform refuses a state whose digest differs from this item.
    let digest = format!("{:032x}", u128::from_be_bytes(Md5::digest(state).into()));
    let item = json!({
        "LockID": { "S": s3.digest_id() },
        "Digest": { "S": digest },
    });
    let input = json!({ "TableName": table, "Item": item });
    s3.dynamodb("PutItem", input).await?.success().map(drop)
}

pub(super) async fn delete(s3: &S3, before: &Content) -> Result<(), Error> {
    // Terraform accepts a state without a digest, but not a digest without a state.
    if let Some(table) = s3.settings.text("dynamodb_table")? {
        let input = json!({ "TableName": table, "Key": { "LockID": { "S": s3.digest_id() } } });
        s3.dynamodb("DeleteItem", input).await?.success()?;
    }
    let mut request = Request::new(Method::DELETE, s3.url("")?);
    if let Some(tag) = before.version("etag")? {
        request = request.header("if-match", tag);
    }
    s3.send(request).await?.success().map(drop)
}

/// Returns the request that stores an object with the backend's encryption and ACL, and with the
/// tags of the setting `tags`.
fn put(s3: &S3, suffix: &str, tags: &str, body: &[u8]) -> Result<Request, Error> {
    const ENCRYPTION: &str = "x-amz-server-side-encryption";
    let mut request = with_json(Request::new(Method::PUT, s3.url(suffix)?), body);
    if s3.settings.flag("encrypt")? {
        request = match s3.settings.text("kms_key_id")? {
            Some(key) => (request.header(ENCRYPTION, "aws:kms"))
                .header("x-amz-server-side-encryption-aws-kms-key-id", key),
            None if s3.customer_key.is_empty() => request.header(ENCRYPTION, "AES256"),
            None => request.headers(&s3.customer_key),
        };
    }
    if let Some(acl) = s3.settings.text("acl")? {
        request = request.header("x-amz-acl", acl);
    }
    let tags = s3.settings.map(tags)?;
    if !tags.is_empty() {
        let mut form = form_urlencoded::Serializer::new(String::new());
        request = request.header("x-amz-tagging", form.extend_pairs(tags).finish());
    }
    Ok(request)
}
