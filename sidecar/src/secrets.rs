//! Reads secrets from files, because containers and systemd provide them as files. For example, `JWT_SECRET_FILE` names
//! a file with the value of `JWT_SECRET`.

use std::os::unix::process::CommandExt;
use std::process::Command;

const SECRETS: [&str; 4] = ["DATABASE_URL", "PGPASSWORD", "JWT_SECRET", "JWT_PUBLIC_KEY"];

/// Re-executes this program with the secrets from files, such as `JWT_SECRET_FILE`, in its environment. The program
/// restarts itself to set environment variables, because a running process cannot change them safely. Fails if a
/// secret's file is unreadable, or if a secret is given both directly and as a file.
pub fn read_files() -> Result<(), String> {
    let program = std::env::current_exe().map_err(|e| format!("cannot find this program: {e}"))?;
    let mut command = Command::new(program);
    command.args(std::env::args_os().skip(1));
    for name in SECRETS {
        let variable = format!("{name}_FILE");
        let Some(path) = std::env::var_os(&variable).filter(|path| !path.is_empty()) else { continue };
        if std::env::var_os(name).is_some() {
            return Err(format!("{name} and {variable} are both set; remove one of them"));
        }
        let value = std::fs::read_to_string(&path)
            .map_err(|e| format!("{variable}: cannot read {}: {e}", path.to_string_lossy()))?;
        command.env(name, value.trim_end_matches(['\r', '\n'])).env_remove(variable);
    }
    if command.get_envs().next().is_none() {
        return Ok(());
    }
    Err(format!("cannot start again with the secrets: {}", command.exec()))
}
