//! Parses the TOML file that lists the trusted issuers and their rules.
//!
//! Unknown keys are errors, because a misspelled condition could grant more access than intended.

use std::{fs, ops::Range, path::Path};

use toml_edit::{Document, Item, Table, Value};

use crate::{
    error::Error,
    login::Registration,
    provider::Provider,
    rules::{Condition, Rule},
};

/// Maximum length of the name configured for an OIDC issuer. The name appears in every audit log
/// entry of that issuer's users.
const MAX_NAME_BYTES: usize = 32;
const DEFAULT_SCOPES: &[&str] = &["openid", "profile", "email", "offline_access"];
const DEFAULT_NAME_CLAIMS: &[&str] = &["email", "preferred_username", "name"];
const ISSUER_KEYS: &[&str] = &[
    "name",
    "url",
    "audience",
    "client-id",
    "public-client-secret",
    "scopes",
    "redirect-port",
    "name-claim",
    "ca-file",
    "rule",
];

/// A function that validates a role name in the configuration, and returns the reason if the role
/// is invalid.
type RoleCheck = fn(&str) -> Result<(), String>;

/// The issuers that a member trusts.
#[derive(Clone, Debug)]
pub struct Config {
    pub(crate) issuers: Vec<IssuerConfig>,
}

#[derive(Clone, Debug)]
pub(crate) struct IssuerConfig {
    pub(crate) name: String,
    pub(crate) provider: Provider,
    /// The accepted values of a token's `aud` claim. Never empty. Includes the client id.
    pub(crate) audiences: Vec<String>,
    /// The OAuth client settings with which users sign in. `None` for an issuer without an
    /// interactive login, such as a CI system.
    pub(crate) registration: Option<Registration>,
    pub(crate) name_claims: Vec<String>,
    pub(crate) rules: Vec<Rule>,
}

/// An error message and its position in the file.
struct Problem(Option<Range<usize>>, String);

impl Config {
    /// Returns the roles that the rules of all issuers grant.
    pub fn roles(&self) -> impl Iterator<Item = &str> {
        let rules = self.issuers.iter().flat_map(|issuer| &issuer.rules);
        rules.flat_map(|rule| &rule.roles).map(String::as_str)
    }

    /// Returns the roles that the rules grant for the `claims` of a token that was verified earlier,
    /// and that may have expired since.
    pub fn roles_for(&self, claims: &str) -> Vec<String> {
        let claims: serde_json::Value = serde_json::from_str(claims).unwrap_or_default();
        let mut issuers = self.issuers.iter();
        let issuer = issuers.find(|it| claims["iss"] == it.provider.issuer.as_str());
        issuer.map_or_else(Vec::new, |it| crate::rules::roles(&it.rules, &claims))
    }

    /// Reads and validates a file, without contacting any provider.
    ///
    /// # Errors
    ///
    /// Returns the first problem, with its line number.
    pub fn read(path: &Path, check_role: RoleCheck) -> Result<Self, Error> {
        let source = read_file(path).map_err(Error::Setup)?;
        let directory = path.parent().unwrap_or(path);
        parse(&source, directory, check_role).map_err(|Problem(span, message)| {
            let before = span.and_then(|span| source.get(..span.start));
            let line = 1 + before.unwrap_or_default().matches('\n').count();
            Error::Setup(format!("{}:{line}: {message}", path.display()))
        })
    }
}

fn read_file(path: &Path) -> Result<String, String> {
    match fs::read_to_string(path) {
        Ok(contents) if contents.is_empty() => Err(format!("{} is empty", path.display())),
        result => result.map_err(|error| format!("cannot read {}: {error}", path.display())),
    }
}

fn parse(source: &str, directory: &Path, check_role: RoleCheck) -> Result<Config, Problem> {
    let document = Document::parse(source)
        .map_err(|error| Problem(error.span(), error.message().replace('\n', ", ")))?;
    let mut issuers = Vec::<IssuerConfig>::new();
    for table in Section::new(document.as_table(), &["issuer"])?.tables("issuer", "issuer")? {
        let section = Section::new(table, ISSUER_KEYS)?;
        let issuer = parse_issuer(&section, directory, check_role)?;
        if issuers.iter().any(|other| other.name == issuer.name) {
            return Err(section.problem("name", "another issuer has the same name"));
        }
        if issuers
            .iter()
            .any(|other| other.provider.issuer == issuer.provider.issuer)
        {
            return Err(section.problem("url", "another issuer has the same URL"));
        }
        issuers.push(issuer);
    }
    Ok(Config { issuers })
}

fn parse_issuer(
    section: &Section<'_>,
    directory: &Path,
    check_role: RoleCheck,
) -> Result<IssuerConfig, Problem> {
    let name = section.required("name")?;
    let is_name_byte = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-';
    if name.len() > MAX_NAME_BYTES || !name.bytes().all(is_name_byte) {
        return Err(section.problem(
            "name",
            &format!("expected at most {MAX_NAME_BYTES} letters, digits or hyphens"),
        ));
    }
    let ca_pem = section
        .string("ca-file")?
        .map(|file| read_file(&directory.join(file)));
    let ca_pem = ca_pem
        .transpose()
        .map_err(|reason| section.problem("ca-file", &reason))?;
    let ca_pem = ca_pem.unwrap_or_default();
    // Reject private keys, because members send the contents of the CA file to clients.
    if ca_pem.contains("PRIVATE KEY") {
        return Err(section.problem("ca-file", "the file must not contain a private key"));
    }
    let provider = Provider::new(&section.required("url")?, &ca_pem)
        .map_err(|error| Problem(section.0.span(), error.to_string()))?;
    let mut audiences = section.list("audience", &[])?;
    audiences.extend(section.string("client-id")?);
    if audiences.is_empty() {
        return Err(section.problem("audience", "required unless client-id is set"));
    }
    let rules = section.tables("rule", "issuer.rule")?.into_iter();
    Ok(IssuerConfig {
        name,
        provider,
        audiences,
        registration: parse_registration(section, ca_pem)?,
        name_claims: section.list("name-claim", DEFAULT_NAME_CLAIMS)?,
        rules: rules
            .map(|rule| parse_rule(rule, check_role))
            .collect::<Result<_, _>>()?,
    })
}

fn parse_registration(
    section: &Section<'_>,
    ca_pem: String,
) -> Result<Option<Registration>, Problem> {
    let Some(client_id) = section.string("client-id")? else {
        return Ok(None);
    };
    let scopes = section.list("scopes", DEFAULT_SCOPES)?;
    if !scopes.iter().any(|scope| scope == "openid") {
        return Err(section.problem("scopes", "expected a list that includes \"openid\""));
    }
    let port = section
        .0
        .get("redirect-port")
        .map_or(Some(0), Item::as_integer);
    let port = port.and_then(|port| u16::try_from(port).ok());
    Ok(Some(Registration {
        name: section.required("name")?,
        url: section.required("url")?,
        client_id,
        public_client_secret: section.string("public-client-secret")?.unwrap_or_default(),
        scopes,
        redirect_port: port
            .ok_or_else(|| section.problem("redirect-port", "expected a port number"))?,
        ca_pem,
    }))
}

fn parse_rule(table: &Table, check_role: RoleCheck) -> Result<Rule, Problem> {
    let section = Section::new(table, &["claims", "roles"])?;
    // Require at least one condition. Otherwise, the rule would match every token with the right
    // audience (`aud`). The audience is no protection, because a public CI service issues tokens
    // for any audience to anyone.
    let claims = table.get("claims").and_then(Item::as_table_like);
    let claims = claims.filter(|claims| !claims.is_empty()).ok_or_else(|| {
        section.problem(
            "claims",
            "expected at least one condition, such as { groups = \"web\" }",
        )
    })?;
    let conditions = claims.iter().map(|(claim, item)| {
        let patterns = strings(item).ok_or_else(|| {
            section.problem(
                "claims",
                &format!("expected a string or a list of strings for {claim}"),
            )
        })?;
        Ok(Condition {
            claim: claim.to_owned(),
            patterns,
        })
    });
    let roles = section.list("roles", &[])?;
    if roles.is_empty() {
        return Err(section.problem("roles", "expected a list such as [\"operator/web\"]"));
    }
    for role in &roles {
        check_role(role).map_err(|reason| section.problem("roles", &reason))?;
    }
    Ok(Rule {
        conditions: conditions.collect::<Result<_, _>>()?,
        roles,
    })
}

/// A TOML table that has been checked to contain only known keys.
struct Section<'a>(&'a Table);

impl<'a> Section<'a> {
    fn new(table: &'a Table, known: &[&str]) -> Result<Self, Problem> {
        match table.iter().find(|(key, _)| !known.contains(key)) {
            Some((key, _)) => {
                Err(Self(table)
                    .problem(key, &format!("unknown key; expected {}", known.join(", "))))
            }
            None => Ok(Self(table)),
        }
    }

    fn problem(&self, key: &str, message: &str) -> Problem {
        let span = self
            .0
            .get(key)
            .and_then(Item::span)
            .or_else(|| self.0.span());
        Problem(span, format!("{key}: {message}"))
    }

    fn required(&self, key: &str) -> Result<String, Problem> {
        let value = self.0.get(key).and_then(Item::as_value).and_then(non_empty);
        value.ok_or_else(|| self.problem(key, "expected a non-empty string"))
    }

    fn string(&self, key: &str) -> Result<Option<String>, Problem> {
        self.0.get(key).map(|_| self.required(key)).transpose()
    }

    fn list(&self, key: &str, default: &[&str]) -> Result<Vec<String>, Problem> {
        let Some(item) = self.0.get(key) else {
            return Ok(default.iter().map(|&value| value.to_owned()).collect());
        };
        strings(item).ok_or_else(|| self.problem(key, "expected a string or a list of strings"))
    }

    fn tables(&self, key: &str, header: &str) -> Result<Vec<&'a Table>, Problem> {
        match self.0.get(key).and_then(Item::as_array_of_tables) {
            Some(tables) => Ok(tables.iter().collect()),
            None => Err(self.problem(key, &format!("expected at least one [[{header}]] section"))),
        }
    }
}

fn strings(item: &Item) -> Option<Vec<String>> {
    match item.as_value()? {
        Value::Array(values) => values.iter().map(non_empty).collect(),
        value => Some(vec![non_empty(value)?]),
    }
}

fn non_empty(value: &Value) -> Option<String> {
    value
        .as_str()
        .filter(|text| !text.is_empty())
        .map(str::to_owned)
}
