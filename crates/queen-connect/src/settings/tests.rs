//! The rules that need no server. `tests/http/connection_strings.rs` compares the rest with psql.
#![allow(clippy::unwrap_used)]

use super::*;
use crate::encryption::{Check, Mode};
use fastrand::Rng;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

#[path = "../../../../tests/fuzz/connection_string.rs"]
mod fuzz;

fn read(text: &str) -> Result<Settings, InvalidSettings> {
    Settings::read(text, &Environment::default())
}

#[test]
fn errors_name_the_option_and_never_quote_the_password() {
    for (text, expected) in [
        ("postgresql://u:secret@h:port/d", "invalid value for option `port`"),
        ("postgresql://u:secret", "invalid value for option `port`"),
        ("postgresql://u:secret@h/d?sslmode=always", "disable, allow, prefer, require, verify-ca, verify-full"),
        ("postgresql://u:secret@h/d?sslmod=require", "unknown option \"sslmod\""),
        ("password=secret host=h database=d", "unknown option \"database\""),
        ("postgresql://u:secret@h/d?secret=x", "unknown option"),
        ("postgresql://h/d?password=a&secret=x", "unknown option right after the password"),
        ("host=h password=a secret=x", "unknown option right after the password"),
        ("postgresql://u:a@secret@h/d", "more than one @"),
        ("postgresql://u:a@b/secret@h/d", "more than one @"),
        ("postgresql://u:a@b?secret=c@h/d", "an @ in its password"),
        ("mysql://u:secret@h/d", "begins with postgresql://"),
        ("host=h password=a secret", "a word has no `=`"),
        ("host=h password='secret", "a quote is not closed"),
        ("secret", "a word has no `=`"),
        ("host=h password=secret require_auth=md5", "`require_auth` of the connection string is not supported"),
    ] {
        let error = read(text).err().unwrap().to_string();
        assert!(error.contains(expected) && !error.contains("secret"), "{text}: {error}");
    }
    let error = Settings::read("host=h", &[("PGPORT", "secret")].into_iter().collect()).err().unwrap();
    assert_eq!(error.to_string(), "invalid value for the variable PGPORT: it must be a number from 1 to 65535");
}

#[test]
fn address_has_neither_user_nor_password() {
    for (text, expected) in [
        ("postgresql://u:p%40ss@db:5433/shop", "db:5433/shop"),
        ("postgresql://u:1/p?ss@[::1],[::2]:7/shop", "::1:5432,::2:7/shop"),
        ("host=a,b port=1,2 user=u password=p dbname=d", "a:1,b:2/d"),
        ("host=/run/postgresql user=u", "/run/postgresql:5432/u"),
    ] {
        assert_eq!(read(text).unwrap().address(), expected);
    }
}

#[test]
fn a_variable_never_weakens_the_connection_string() {
    use {Check::*, Mode::*};
    for (text, sslmode, expected) in [
        ("", "", (IfOffered, Nothing)),
        ("", "disable", (Never, Nothing)),
        ("", "require", (Always, Nothing)),
        ("", "verify-full", (Always, AuthorityAndHost)),
        ("sslmode=require", "disable", (Always, AuthorityAndHost)),
        ("sslmode=verify-ca sslrootcert=system", "", (Always, Authority)),
        ("sslmode=prefer sslrootcert=/ca", "", (Always, AuthorityAndHost)),
        ("sslrootcert=/ca", "disable", (Always, AuthorityAndHost)),
        ("sslrootcert=/ca", "verify-ca", (Always, AuthorityAndHost)),
        ("sslrootcert=system", "allow", (Always, AuthorityAndHost)),
        ("sslaccept=strict", "", (Always, AuthorityAndHost)),
        ("sslmode=verify-full sslaccept=accept_invalid_certs", "", (Always, AuthorityAndHost)),
    ] {
        let encryption = Settings::read(text, &[("PGSSLMODE", sslmode)].into_iter().collect()).unwrap().encryption;
        assert_eq!((encryption.mode, encryption.check), expected, "{text} with PGSSLMODE={sslmode}");
    }
}

#[test]
fn keepalives_are_short_unless_the_string_sets_them() {
    let timing = |text: &str| {
        let driver = read(text).unwrap().driver;
        let (idle, interval) = (driver.get_keepalives_idle(), driver.get_keepalives_interval().unwrap());
        let silence = driver.get_tcp_user_timeout().unwrap().as_millis();
        (idle.as_secs(), interval.as_secs(), driver.get_keepalives_retries(), silence)
    };
    assert_eq!(timing(""), (10, 5, None, 15_000));
    assert_eq!(
        timing("keepalives_idle=3 keepalives_interval=2 keepalives_count=4 tcp_user_timeout=3000"),
        (3, 2, Some(4), 3000)
    );
    assert_eq!(timing("keepalives_idle=99999 keepalives_retries=4 tcp_user_timeout=30"), (32_767, 5, Some(4), 30_000));
}

fn random_text(random: &mut Rng, pieces: &[&str], most: usize) -> String {
    (0..random.usize(1..=most)).map(|_| pieces[random.usize(..pieces.len())]).collect()
}

#[test]
fn any_login_survives_both_forms() {
    let pieces =
        ["a", "é", " ", "\n", "'", "\\", "@", ":", "/", "?", "&", "=", "%", "%41", "://", ",", " sslmode=disable"];
    let mut random = Rng::with_seed(1);
    for _ in 0..2000 {
        let values: [String; 3] = std::array::from_fn(|_| random_text(&mut random, &pieces, 6));
        let [user, password, database] = values.each_ref().map(|value| utf8_percent_encode(value, NON_ALPHANUMERIC));
        let [u, p, d] = values.each_ref().map(|value| value.replace('\\', "\\\\").replace('\'', "\\'"));
        for text in [
            format!("postgresql://{user}:{password}@h/{database}?sslmode=require"),
            format!(" postgres://h?sslmode=require&dbname={database}&user={user}&password={password}\r\n"),
            format!("sslmode = require\thost=h user='{u}' dbname = '{d}'\npassword='{p}'"),
        ] {
            let Settings { driver, encryption, .. } = read(&text).unwrap();
            let password = str::from_utf8(driver.get_password().unwrap()).unwrap();
            assert_eq!([driver.get_user().unwrap(), password, driver.get_dbname().unwrap()], values, "{text}");
            assert_eq!(encryption.check, Check::AuthorityAndHost, "{text}");
        }
    }
}

/// Programs rely on what tokio-postgres accepts, also where libpq refuses it.
#[test]
fn passwords_that_the_driver_reads_keep_their_meaning() {
    let pieces = ["a", "1", "é", ":", "/", "?", "&", "=", "%", "%ff", "%2F", "#", "[", ",", "+", "\\'"];
    let mut random = Rng::with_seed(2);
    for _ in 0..2000 {
        let password = random_text(&mut random, &pieces, 6);
        for text in [
            format!("postgres://u:{password}@h:1/d?options=-c a=b"),
            format!("host=h port=1 user=u password={password} dbname=d"),
        ] {
            let (driver, ours) = (text.parse::<Config>().unwrap(), read(&text).unwrap());
            assert_eq!(ours.address(), "h:1/d", "{text}");
            assert_eq!(ours.driver.get_password(), driver.get_password(), "{text}");
            assert_eq!(ours.driver.get_options(), driver.get_options(), "{text}");
        }
    }
}

#[test]
fn fuzz_target_passes_on_random_text() {
    let pieces = [
        "postgres://",
        "host",
        "port",
        "hostaddr",
        "sslmode",
        "require",
        "password",
        "connect_timeout",
        "=",
        "=",
        " ",
        "'",
        "\\",
        "@",
        ":",
        "/",
        "?",
        "&",
        "&sslmode=",
        ",",
        "[",
        "]",
        "%",
        "%00",
        "%ff",
        "é",
        "\u{a0}",
        "1",
        "-99999999999999999999",
    ];
    let mut random = Rng::with_seed(3);
    for _ in 0..10_000 {
        fuzz::connection_string(random_text(&mut random, &pieces, 12).as_bytes());
    }
}

#[test]
fn the_short_name_has_the_first_host_unless_that_is_this_machine() {
    for (text, name) in [
        ("postgresql://u:secret@db2.example.com:5433,db1/shop", "shop on db2"),
        ("host=10.0.0.7 user=u dbname=shop", "shop on 10.0.0.7"),
        ("host=/run/postgresql user=u dbname=shop", "shop"),
        ("postgresql://u@localhost/shop", "shop"),
        ("postgresql://u@[::1]/shop", "shop"),
    ] {
        assert_eq!(read(text).unwrap().short_name(), name);
    }
}
