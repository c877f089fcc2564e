//! Reads the connection string in `DATABASE_URL`.

use super::tls::Trust;
use percent_encoding::percent_decode_str;
use std::error::Error;
use std::path::PathBuf;
use tokio_postgres::config::{Config, Host, SslMode};

/// Reads a connection string that is a URL or `key=value` pairs. Also supports `sslrootcert` and the `sslmode` values
/// `verify-ca` and `verify-full`, which `tokio_postgres` does not know. The error for an invalid connection string
/// contains neither user nor password.
pub fn read(url: &str) -> Result<(Config, Trust), String> {
    let mut url = url.to_owned();
    let mode = take_option(&mut url, "sslmode");
    let authorities = take_option(&mut url, "sslrootcert").filter(|path| path != "system").map(PathBuf::from);
    let (driver_mode, trust) = match (mode.as_deref(), authorities) {
        (Some("verify-full" | "require"), path) => (SslMode::Require, Trust::HostName(path)),
        (Some("verify-ca"), path) => (SslMode::Require, Trust::Authority(path)),
        (Some("disable"), _) => (SslMode::Disable, Trust::Any),
        (Some("prefer") | None, None) => (SslMode::Prefer, Trust::Any),
        (Some("prefer") | None, path) => (SslMode::Require, Trust::HostName(path)),
        (Some(_), _) => return Err(invalid("sslmode is prefer, require, verify-ca, verify-full or disable")),
    };
    let mut config = parse(&url)?;
    config.ssl_mode(driver_mode);
    Ok((config, trust))
}

fn take_option(url: &mut String, name: &str) -> Option<String> {
    let name = format!("{name}=");
    let begins_here = |at: &usize| url[..*at].chars().next_back().is_none_or(|before| "?& \n\t".contains(before));
    let start = url.match_indices(&name).map(|(at, _)| at).find(begins_here)?;
    let rest = &url[start + name.len()..];
    let (value, rest) = match rest.strip_prefix('\'') {
        Some(quoted) => quoted.split_once('\'').unwrap_or((quoted, "")),
        None => rest.split_at(rest.find(['&', ' ']).unwrap_or(rest.len())),
    };
    let value = if is_url(url) { percent_decode_str(value).decode_utf8_lossy().into_owned() } else { value.to_owned() };
    *url = format!("{}{}", &url[..start], rest.trim_start_matches('&')).trim_end_matches(['?', '&']).to_owned();
    Some(value)
}

fn is_url(text: &str) -> bool {
    text.contains("://")
}

fn parse(url: &str) -> Result<Config, String> {
    let hint = if is_url(url) {
        "in a URL, percent-encode special characters of user and password: @ is %40, : is %3A, / is %2F, % is %25"
    } else {
        "put a value with blanks into '…', and write ' as \\' and \\ as \\\\"
    };
    if is_url(url) && !url.starts_with("postgresql://") && !url.starts_with("postgres://") {
        return Err(invalid("a connection string begins with postgresql://, or is host=… user=… dbname=…"));
    }
    // Refuse a URL with two `@`, because part of the password would be logged as the host name.
    if is_url(url) && url.matches('@').count() > 1 {
        return Err(invalid(&format!("the URL has more than one @; {hint}")));
    }
    url.parse::<Config>().map_err(|error| {
        let cause = error.source().map(ToString::to_string).unwrap_or_default();
        // Use the driver's error text only if it is known to be safe, because other texts may quote a part of the
        // password.
        let is_safe = cause.starts_with("invalid value for option");
        let what = if is_safe { cause.as_str() } else { "the string cannot be parsed, or has an unknown option" };
        invalid(&format!("{what}; {hint}"))
    })
}

fn invalid(what: &str) -> String {
    format!("DATABASE_URL is not a PostgreSQL connection string: {what}")
}

pub fn address(config: &Config) -> String {
    let ports = config.get_ports();
    let port = |n: usize| ports.get(n).or(ports.first()).copied().unwrap_or(5432);
    let address = |(n, host): (usize, &Host)| match host {
        Host::Tcp(name) => format!("{name}:{}", port(n)),
        Host::Unix(folder) => format!("{}:{}", folder.display(), port(n)),
    };
    let hosts: Vec<String> = config.get_hosts().iter().enumerate().map(address).collect();
    format!("{}/{}", hosts.join(","), config.get_dbname().or(config.get_user()).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_do_not_quote_the_password() {
        for (url, expected) in [
            ("postgresql://u:secret@h:port/d", "invalid value for option `port`"),
            (
                "postgresql://u:secret@h/d?sslmode=always",
                "sslmode is prefer, require, verify-ca, verify-full or disable",
            ),
            ("postgresql://u:secret@h/d?secret=x", "unknown option"),
            ("postgresql://u:a@secret@h/d", "more than one @"),
            ("postgresql://u:%secret@h/d", "cannot be parsed"),
            ("mysql://u:secret@h/d", "begins with postgresql://"),
            ("host=h password=a secret", "cannot be parsed"),
            ("secret", "cannot be parsed"),
        ] {
            match read(url) {
                Ok((config, _)) => assert!(!address(&config).contains("secret"), "{url}"),
                Err(error) => assert!(error.contains(expected) && !error.contains("secret"), "{url}: {error}"),
            }
        }
    }

    #[test]
    fn address_has_neither_user_nor_password() {
        for (url, expected) in [
            ("postgresql://u:p%40ss@db:5433/shop", "db:5433/shop"),
            ("host=a,b port=1,2 user=u password=p dbname=d", "a:1,b:2/d"),
            ("host=/run/postgresql user=u", "/run/postgresql:5432/u"),
        ] {
            assert_eq!(address(&read(url).unwrap().0), expected);
        }
    }

    #[test]
    fn sslmode_and_sslrootcert_decide_which_certificates_are_trusted() {
        let file = |path: &str| Some(PathBuf::from(path));
        for (url, mode, trust) in [
            ("postgresql://h/d", SslMode::Prefer, Trust::Any),
            ("postgresql://h/d?sslmode=require", SslMode::Require, Trust::HostName(None)),
            (
                "postgresql://h/d?sslmode=verify-full&sslrootcert=/a%20b.crt&connect_timeout=5",
                SslMode::Require,
                Trust::HostName(file("/a b.crt")),
            ),
            ("postgresql://h/d?sslmode=verify-ca&sslrootcert=system", SslMode::Require, Trust::Authority(None)),
            (
                "host=h sslrootcert='/a b.crt' sslmode=verify-ca dbname=d",
                SslMode::Require,
                Trust::Authority(file("/a b.crt")),
            ),
            ("host=h sslmode=disable", SslMode::Disable, Trust::Any),
        ] {
            let (config, found) = read(url).unwrap();
            assert_eq!((config.get_ssl_mode(), found), (mode, trust), "{url}");
        }
        assert_eq!(read("host=h sslmode=verify-full dbname=d").unwrap().0.get_dbname(), Some("d"));
    }
}
