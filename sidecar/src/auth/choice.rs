//! Decides whether the sidecar may start without `JWT_ENABLED`. It serves clients without a token only if its operator
//! has said so, or if it listens on loopback and nothing suggests that authentication was wanted.

use std::net::IpAddr;

/// Misspelt names count too, such as `JWT_ENABLE`, or one with the prefix of the sidecar's other variables.
const PREFIXES: [&str; 3] = ["JWT_", "QUEEN_JWT_", "--JWT-"];
const CHOICES: &str = "set JWT_ENABLED=1 to require tokens, or JWT_ENABLED=0 to give every client full access";

/// `given` has the names of all variables and flags. An empty value counts, because a secret that was lost on its way
/// here looks like that.
pub fn check_choice(jwt_enabled: Option<bool>, given: &[String], address: IpAddr) -> Result<(), String> {
    // To ignore it would show the metrics to tokens from which it was meant to hide them.
    if given.iter().any(|name| name == "JWT_PROTECT_METRICS") {
        return Err("JWT_PROTECT_METRICS is not a setting; remove it. With JWT_ENABLED=1, metrics need a valid token \
                    with any role or none, unless JWT_SKIP_PATHS lists them"
            .to_owned());
    }
    if jwt_enabled.is_some() {
        return Ok(());
    }
    let is_for_tokens = |name: &&String| PREFIXES.iter().any(|prefix| name.to_ascii_uppercase().starts_with(prefix));
    if let Some(name) = given.iter().filter(is_for_tokens).min() {
        return Err(format!("{name} is set, but JWT_ENABLED is not; {CHOICES}"));
    }
    if !address.to_canonical().is_loopback() {
        return Err(format!(
            "QUEEN_BIND_ADDR is {address}, which other machines can reach, but JWT_ENABLED is not set; {CHOICES}"
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_loopback_needs_no_choice() {
        let check = |address: &str| check_choice(None, &["OTHER_JWT_SECRET".to_owned()], address.parse().unwrap());
        for address in ["127.0.0.1", "127.0.0.2", "::1", "::ffff:127.0.0.1"] {
            assert_eq!(check(address), Ok(()), "{address}");
        }
        for address in ["0.0.0.0", "::", "192.0.2.1", "::ffff:192.0.2.1"] {
            assert!(check(address).unwrap_err().starts_with("QUEEN_BIND_ADDR"), "{address}");
        }
    }
}
