//! Matches names against the patterns of an allow-list.

use anneal_proto::v1::namespace_policy::AllowList;

/// A pattern that matches all Terraform resource types. The allow-list of providers then decides
/// which of them can be used.
pub(crate) const PROVIDER_TYPES: &str = "@providers";

/// The public provider registries. They serve the same providers, so an address may omit them.
const PUBLIC_REGISTRIES: [&str; 2] = ["registry.terraform.io/", "registry.opentofu.org/"];

/// Returns whether the list allows a name. The last pattern that matches decides, and denies the
/// name if it is an exclusion. A name that matches no pattern is denied. An absent list allows
/// everything.
pub(crate) fn allows(list: Option<&AllowList>, matches: impl Fn(&str) -> bool) -> bool {
    list.is_none_or(|list| {
        let mut patterns = list.patterns.iter();
        let decisive = patterns.rfind(|it| matches(it.strip_prefix('!').unwrap_or(it)));
        decisive.is_some_and(|pattern| !pattern.starts_with('!'))
    })
}

/// Returns whether an administrator has listed a name. The `*` that precedes the exclusions of a
/// deny-list does not count, because denying one name must not grant the others.
pub(crate) fn lists(list: Option<&AllowList>, matches: impl Fn(&str) -> bool) -> bool {
    let patterns = match list.map_or(&[][..], |list| &list.patterns) {
        [first, rest @ ..] if first == "*" && rest.iter().any(|it| it.starts_with('!')) => rest,
        all => all,
    };
    patterns
        .iter()
        .any(|it| !it.starts_with('!') && matches(it))
}

/// Matches a pattern in which `*` is any text, without backtracking.
pub(crate) fn matches_glob(pattern: &str, name: &str) -> bool {
    let Some((prefix, rest)) = pattern.split_once('*') else {
        return pattern == name;
    };
    let (middle, suffix) = rest.rsplit_once('*').unwrap_or(("", rest));
    let inner = name.strip_prefix(prefix);
    let Some(inner) = inner.and_then(|it| it.strip_suffix(suffix)) else {
        return false;
    };
    middle
        .split('*')
        .try_fold(inner, |rest, part| Some(rest.split_once(part)?.1))
        .is_some()
}

pub(crate) fn matches_type(pattern: &str, type_name: &str) -> bool {
    match pattern {
        PROVIDER_TYPES => !type_name.contains("::"),
        _ => matches_glob(pattern, type_name),
    }
}

/// Matches a pattern against a [`short_address`]. A `*` does not match `/` unless it is the whole
/// pattern. Otherwise `acme*/*` would also allow every provider from the registry `acme.example`.
pub(crate) fn matches_address(pattern: &str, address: &str) -> bool {
    let short = short_address(pattern);
    let depth = |text: &str| text.matches('/').count();
    pattern == "*" || (depth(&short) == depth(address) && matches_glob(&short, address))
}

/// Normalizes a provider source address. Converts the address to lower case, removes port 443, and
/// removes the host name if that is one of `PUBLIC_REGISTRIES`.
pub(crate) fn short_address(source: &str) -> String {
    let mut address = source.to_lowercase();
    if let Some((host, path)) = address.split_once('/')
        && let Some((name, port)) = host.rsplit_once(':')
        && port.parse() == Ok(443_u16)
    {
        address = format!("{name}/{path}");
    }
    let mut registries = PUBLIC_REGISTRIES.iter();
    let short = registries.find_map(|registry| address.strip_prefix(registry));
    let short = short.filter(|path| path.matches('/').count() == 1);
    short.unwrap_or(&address).to_owned()
}
