//! The names under which Heat clients see nested stacks and standalone software deployments. The
//! engine and the Heat API must compute the same names.

use crate::stack_uuid::{UuidCodec, fnv1a, path_id};

/// Alphabet of the suffix that makes a nested stack's name unique.
const SUFFIX_ALPHABET: &[u8; 32] = b"abcdefghijklmnopqrstuvwxyz234567";
const SUFFIX_LENGTH: usize = 12;
/// Maximum length of a stack name, in characters.
const MAX_NAME_LENGTH: usize = 255;

/// Identifies a nested stack, to compute the name and ARN that Heat clients see.
#[derive(Clone, Copy, Debug)]
pub struct NestedStackRef<'a> {
    /// The cluster's id.
    pub cluster_id: &'a str,
    /// The stack's namespace.
    pub project: &'a str,
    /// Name and id of the root stack.
    pub stack: (&'a str, u64),
    /// Path of the resource that declares the nested stack, relative to the root stack.
    pub resource: &'a str,
}

impl NestedStackRef<'_> {
    /// Returns the nested stack's name.
    pub fn name(&self) -> String {
        let ends = self.resource.match_indices('/').map(|(end, _)| end);
        let ends = ends.chain([self.resource.len()]);
        let mut begin = 0;
        ends.fold(self.stack.0.to_owned(), |parent, end| {
            let local_name = &self.resource[begin..end];
            begin = end + 1;
            nested_stack_name(&parent, local_name, &format!("{}/", &self.resource[..end]))
        })
    }

    /// Returns the nested stack's ARN, which contains its project, name and id.
    pub fn arn(&self) -> String {
        let uids = UuidCodec::for_cluster(self.cluster_id);
        let id = uids.encode(self.stack.1, path_id(&format!("{}/", self.resource)));
        let (project, name) = (self.project, self.name());
        format!("arn:openstack:heat::{project}:stacks/{name}/{id}")
    }
}

/// Builds a nested stack's name from its parent's name, its resource name and a suffix derived from
/// `path`. As in Heat, an overlong name is shortened to its first two characters, a dash, and as
/// much of its end as fits.
pub fn nested_stack_name(parent: &str, local_name: &str, path: &str) -> String {
    let name = format!("{parent}-{local_name}-{}", name_suffix(path));
    let Some(excess) = name.chars().count().checked_sub(MAX_NAME_LENGTH + 1) else {
        return name;
    };
    let begin: String = name.chars().take(2).collect();
    // Keep the last `MAX_NAME_LENGTH - 3` characters, which leaves room for `begin` and the dash.
    let end: String = name.chars().skip(excess + 4).collect();
    format!("{begin}-{end}")
}

fn name_suffix(path: &str) -> String {
    let digest = fnv1a(path);
    let letter = |index: usize| {
        char::from(SUFFIX_ALPHABET[(digest >> (5 * index)) as usize % SUFFIX_ALPHABET.len()])
    };
    (0..SUFFIX_LENGTH).map(letter).collect()
}

/// Each software deployment created through the Heat API is stored in its own hidden stack. Returns
/// the name prefix that these stacks share for `server`.
pub fn deployment_stack_prefix(server: &str) -> String {
    format!("software-deployment-{:016x}-", fnv1a(server))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_nested_stack_name_is_truncated_at_the_front() {
        let parent = format!("ab{}", "c".repeat(238));
        let fits = nested_stack_name(&parent, "x", "x/");
        assert_eq!(fits, format!("{parent}-x-{}", name_suffix("x/")));
        assert_eq!(fits.len(), 255);
        let truncated = nested_stack_name(&parent, "xyz", "xyz/");
        let end = format!("c-xyz-{}", name_suffix("xyz/"));
        assert!(
            truncated.starts_with("ab-c") && truncated.ends_with(&end),
            "{truncated}"
        );
        assert_eq!(truncated.len(), 255);
    }
}
