//! What libpq's parameters, variables and files demand of a connection. Each demand is honoured, or
//! the URL is refused.

use std::env;
use std::path::PathBuf;

use rustls::SupportedProtocolVersion;
use rustls::version::{TLS12, TLS13};

use crate::UrlError;
use crate::parameters::Query;
use crate::tls::{Check, Client, Pem, Tls};

/// The parameters that are read here. sqlx's spellings come last, so that an error suggests libpq's.
pub(crate) const PARAMETERS: &[&str] = &[
    "channel_binding",
    "gssencmode",
    "require_auth",
    "requirepeer",
    "requiressl",
    "service",
    "ssl",
    "ssl_max_protocol_version",
    "ssl_min_protocol_version",
    "sslcert",
    "sslcertmode",
    "sslcrl",
    "sslcrldir",
    "sslkey",
    "sslmode",
    "sslnegotiation",
    "sslrootcert",
    "sslsni",
    "ssl-ca",
    "ssl-cert",
    "ssl-key",
    "ssl-mode",
    "ssl-root-cert",
];

const MODES: &[(&str, Mode)] = &[
    ("disable", Mode::Disable),
    ("allow", Mode::Allow),
    ("prefer", Mode::Prefer),
    ("require", Mode::Require),
    ("verify-ca", Mode::VerifyCa),
    ("verify-full", Mode::VerifyFull),
    ("no-verify", Mode::NoVerify),
];

const METHODS: [&str; 7] = [
    "password",
    "md5",
    "gss",
    "sspi",
    "scram-sha-256",
    "oauth",
    "none",
];

/// The values of `sslmode`, the weakest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Mode {
    Disable,
    Allow,
    Prefer,
    /// node-postgres's spelling of TLS without verification.
    NoVerify,
    Require,
    VerifyCa,
    VerifyFull,
}

/// The values of `channel_binding`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Binding {
    Disable,
    Prefer,
    Require,
}

#[derive(Clone, Debug)]
pub(crate) struct Security {
    pub(crate) mode: Mode,
    pub(crate) tls: Tls,
    /// Whether TLS starts without asking the server.
    pub(crate) is_direct: bool,
    pub(crate) binding: Binding,
    /// The ways to log in that `require_auth` allows.
    pub(crate) methods: Vec<&'static str>,
}

impl Security {
    pub(crate) fn of(query: &Query) -> Result<Self, UrlError> {
        let settings = Settings(query);
        settings.refuse_unsupported()?;
        let root = settings.text(&["sslrootcert", "ssl-root-cert", "ssl-ca"], "PGSSLROOTCERT");
        let is_system = root.as_deref() == Some("system");
        let default = if is_system {
            Mode::VerifyFull
        } else {
            Mode::Prefer
        };
        let mode = settings.mode()?.unwrap_or(default);
        if is_system && mode != Mode::VerifyFull {
            // Anyone can obtain a certificate from a public authority.
            return Err(UrlError::Form(
                "sslrootcert=system needs sslmode=verify-full",
            ));
        }
        let negotiations = [("postgres", false), ("direct", true)];
        let is_direct = settings.choice("sslnegotiation", "PGSSLNEGOTIATION", &negotiations)?;
        if is_direct == Some(true) && mode <= Mode::Prefer {
            return Err(UrlError::Form(
                "sslnegotiation=direct needs sslmode=require or stricter",
            ));
        }
        let bindings = [
            ("disable", Binding::Disable),
            ("prefer", Binding::Prefer),
            ("require", Binding::Require),
        ];
        let binding = settings.choice("channel_binding", "PGCHANNELBINDING", &bindings)?;
        let check = match (mode, root.map(pem).or_else(|| default_file("root.crt"))) {
            _ if is_system => Check::System,
            (Mode::NoVerify, _) | (_, None) => Check::Nothing,
            (Mode::VerifyFull, Some(root)) => Check::IssuerAndHost(root),
            (_, Some(root)) => Check::Issuer(root),
        };
        Ok(Self {
            mode,
            tls: settings.tls(check)?,
            is_direct: is_direct.unwrap_or(false),
            binding: binding.unwrap_or(Binding::Prefer),
            methods: settings.methods()?,
        })
    }

    /// Whether the mode demands a check for which there is no authority.
    pub(crate) fn lacks_authority(&self) -> bool {
        self.mode >= Mode::VerifyCa && matches!(self.tls.check, Check::Nothing)
    }
}

/// A URL's parameters, and behind them the environment.
struct Settings<'a>(&'a Query);

impl Settings<'_> {
    fn text(&self, names: &[&str], variable: &str) -> Option<String> {
        let given = self.0.get(names).map(str::to_owned);
        given
            .or_else(|| env::var(variable).ok())
            .filter(|value| !value.is_empty())
    }

    fn choice<T: Copy>(
        &self,
        name: &str,
        variable: &str,
        choices: &[(&str, T)],
    ) -> Result<Option<T>, UrlError> {
        let value = self.text(&[name], variable);
        value
            .map(|value| choose(&value, name, variable, choices))
            .transpose()
    }

    fn refuse_unsupported(&self) -> Result<(), UrlError> {
        self.choice(
            "gssencmode",
            "PGGSSENCMODE",
            &[("disable", ()), ("prefer", ())],
        )?;
        let has_mode = self.0.get(&["sslmode", "ssl-mode"]).is_some();
        let reason = if self.text(&["sslcrldir"], "PGSSLCRLDIR").is_some() {
            "sslcrldir and PGSSLCRLDIR are not supported; put the lists in one file, and set sslcrl"
        } else if self.text(&["requirepeer"], "PGREQUIREPEER").is_some() {
            "requirepeer and PGREQUIREPEER are not supported; protect the socket's directory instead"
        } else if self.0.get(&["service"]).is_some() {
            "service files are not supported; write the service's settings into the URL"
        } else if self.text(&[], "PGSERVICE").is_some() && !has_mode {
            "PGSERVICE is not supported, and its service may demand TLS; unset it, or set sslmode"
        } else {
            return Ok(());
        };
        Err(UrlError::Form(reason))
    }

    /// The last of its spellings applies.
    fn mode(&self) -> Result<Option<Mode>, UrlError> {
        let mut mode = None;
        for (key, value) in &self.0.0 {
            mode = match (key.as_str(), value.as_str()) {
                ("sslmode" | "ssl-mode", _) => Some(choose(value, "sslmode", "PGSSLMODE", MODES)?),
                ("ssl", "true") | ("requiressl", "1") => Some(Mode::Require),
                ("requiressl", "0") => Some(Mode::Prefer),
                ("ssl" | "requiressl", _) => {
                    return Err(UrlError::Setting(format!(
                        "this value of `{key}` is not supported; {}",
                        super::tls_advice(value)
                    )));
                }
                _ => mode,
            };
        }
        if mode.is_some() {
            return Ok(mode);
        }
        let is_required = env::var("PGREQUIRESSL").is_ok_and(|value| value.starts_with('1'));
        let of_variable = self.choice("sslmode", "PGSSLMODE", MODES)?;
        Ok(of_variable.or(is_required.then_some(Mode::Require)))
    }

    /// The file that a parameter or a variable names, or else the one in `~/.postgresql`.
    fn file(&self, names: &[&str], variable: &str, default: &str) -> Option<Pem> {
        match self.text(names, variable) {
            Some(value) => Some(pem(value)),
            None => default_file(default),
        }
    }

    fn tls(&self, check: Check) -> Result<Tls, UrlError> {
        let mut tls = Tls::new(Client::Libpq, check);
        if matches!(tls.check, Check::System) && self.text(&["sslcrl"], "PGSSLCRL").is_some() {
            return Err(UrlError::Form(
                "sslcrl needs the authority's file in sslrootcert",
            ));
        }
        tls.revocations = self.file(&["sslcrl"], "PGSSLCRL", "root.crl");
        let uses = [("disable", false), ("allow", true)];
        let certificate = self.file(&["sslcert", "ssl-cert"], "PGSSLCERT", "postgresql.crt");
        if self.choice("sslcertmode", "PGSSLCERTMODE", &uses)? != Some(false)
            && let Some(certificate) = certificate
        {
            let key = self.file(&["sslkey", "ssl-key"], "PGSSLKEY", "postgresql.key");
            let missing = UrlError::Form("the client's certificate has no key; set sslkey");
            tls.identity = Some((certificate, key.ok_or(missing)?));
        }
        tls.versions = self.versions()?;
        let sends_name = self.choice("sslsni", "PGSSLSNI", &[("0", false), ("1", true)])?;
        tls.sends_host_name = sends_name.unwrap_or(true);
        Ok(tls)
    }

    fn versions(&self) -> Result<Vec<&'static SupportedProtocolVersion>, UrlError> {
        let minors = [("TLSv1", 0), ("TLSv1.1", 1), ("TLSv1.2", 2), ("TLSv1.3", 3)];
        let oldest = self.choice(
            "ssl_min_protocol_version",
            "PGSSLMINPROTOCOLVERSION",
            &minors,
        )?;
        let newest = self.choice(
            "ssl_max_protocol_version",
            "PGSSLMAXPROTOCOLVERSION",
            &minors,
        )?;
        match (oldest.unwrap_or(2), newest.unwrap_or(3)) {
            (..=2, 3) => Ok(vec![&TLS13, &TLS12]),
            (..=2, 2) => Ok(vec![&TLS12]),
            (3, 3) => Ok(vec![&TLS13]),
            _ => Err(UrlError::Form(
                "the protocol versions must include TLSv1.2 or TLSv1.3",
            )),
        }
    }

    /// `require_auth` lists the allowed methods, or with `!` the forbidden ones.
    fn methods(&self) -> Result<Vec<&'static str>, UrlError> {
        let Some(list) = self.text(&["require_auth"], "PGREQUIREAUTH") else {
            return Ok(METHODS.into());
        };
        let is_negated = list.starts_with('!');
        let prefix = if is_negated { "!" } else { "" };
        let listed: Option<Vec<_>> = list
            .split(',')
            .map(|item| {
                item.strip_prefix(prefix)
                    .filter(|name| METHODS.contains(name))
            })
            .collect();
        let listed = listed.ok_or(UrlError::Form(
            "require_auth takes methods such as scram-sha-256, md5, password and none, either all \
             with `!` or all without",
        ))?;
        let allowed = METHODS
            .into_iter()
            .filter(|name| listed.contains(name) != is_negated);
        Ok(allowed.collect())
    }
}

/// The error does not quote the value, which may be part of a password.
fn choose<T: Copy>(
    value: &str,
    name: &str,
    variable: &str,
    choices: &[(&str, T)],
) -> Result<T, UrlError> {
    let found = choices
        .iter()
        .find(|(text, _)| text.eq_ignore_ascii_case(value));
    found.map(|&(_, choice)| choice).ok_or_else(|| {
        let texts: Vec<_> = choices.iter().map(|&(text, _)| text).collect();
        UrlError::Setting(format!(
            "{name}, or {variable}, must be one of: {}",
            texts.join(", ")
        ))
    })
}

/// A variable can hold the text instead of a path.
fn pem(value: String) -> Pem {
    if value.trim_start().starts_with("-----BEGIN") {
        Pem::Text(value)
    } else {
        Pem::File(value.into())
    }
}

fn default_file(name: &str) -> Option<Pem> {
    let path: PathBuf = env::home_dir()?.join(".postgresql").join(name);
    path.exists().then_some(Pem::File(path))
}
