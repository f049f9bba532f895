//! Converts the results of drift scans to and from protobuf.

use anneal_proto::log::v1 as proto;
use anneal_statemachine::{
    command::{CommandKind, ScanResult},
    id::StackId,
};

use super::parts;

pub(super) fn command(scans: &[ScanResult]) -> proto::RecordScans {
    let scans = scans.iter().map(|scan| proto::ScanResult {
        stack: scan.stack.0,
        started_ms: scan.started_ms,
        unreadable: scan.unreadable,
        reason: parts::text(&scan.reason),
    });
    proto::RecordScans {
        scans: scans.collect(),
    }
}

pub(super) fn read_command(command: proto::RecordScans) -> CommandKind {
    let scans = command.scans.into_iter().map(|scan| ScanResult {
        stack: StackId(scan.stack),
        started_ms: scan.started_ms,
        unreadable: scan.unreadable,
        reason: scan.reason.into(),
    });
    CommandKind::RecordScans {
        scans: scans.collect(),
    }
}
