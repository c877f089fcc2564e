//! Compiles `interrupter.c`, gives it orders, and reads which interrupts it has delivered.

use queen_tests::{Cluster, folder_for_libraries, server_folder};
use std::fmt;
use std::fs::{File, Permissions};
use std::io::{BufRead, BufReader};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

/// The setting of a database that names the main function of the background workers to interrupt.
pub const WORKER_SETTING: &str = "interrupter.worker";

/// In an [`Order`], turns off the interrupts that a field is about.
pub const NONE: &str = "none";

/// Returns the compiled library.
pub fn library() -> &'static Path {
    static LIBRARY: LazyLock<PathBuf> = LazyLock::new(|| {
        let library = folder_for_libraries().join("interrupter.so");
        let mut cc = Command::new("cc");
        cc.args(["-shared", "-fPIC", "-O", "-Wall", "-Werror", "-D_GNU_SOURCE"]);
        cc.arg("-isystem").arg(server_folder("--includedir-server"));
        // PostgreSQL's headers include those of libraries that were installed with it.
        cc.arg("-idirafter").arg(server_folder("--includedir"));
        cc.args([concat!(env!("CARGO_MANIFEST_DIR"), "/interrupts/interrupter.c"), "-ldl", "-o"]).arg(&library);
        let output = cc.output().expect("a C compiler");
        assert!(output.status.success(), "{cc:?}\n{}", String::from_utf8_lossy(&output.stderr));
        std::fs::set_permissions(&library, Permissions::from_mode(0o755)).expect("rights for PostgreSQL's user");
        library
    });
    &LIBRARY
}

/// Asks for one interrupt during a query. It is displayed as the comment with which that query must begin.
#[derive(Clone, Copy)]
pub struct Order<'a> {
    /// One word. A check gets one cancel in each series.
    pub cancel_series: &'a str,
    /// The same for terminates, or [`NONE`].
    pub terminate_series: &'a str,
    /// One word, which tells the checks outside of queen's library apart, or [`NONE`].
    pub function: &'a str,
    /// Differs from that of the session's previous order.
    pub attempt: usize,
    /// With 2, only checks in a subtransaction count.
    pub min_nest_level: u8,
}

impl fmt::Display for Order<'_> {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        let Self { cancel_series, terminate_series, function, attempt, min_nest_level } = self;
        write!(f, "/* interrupt {cancel_series} {terminate_series} {function} {attempt} {min_nest_level} */")
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Kind {
    Cancel,
    Terminate,
}

impl Kind {
    pub fn sqlstate(self) -> &'static str {
        match self {
            Kind::Cancel => "57014",
            Kind::Terminate => "57P01",
        }
    }
}

pub struct Interrupt {
    pub kind: Kind,
    pub pid: i32,
    /// From the innermost frame: names of PostgreSQL's functions, and offsets in queen's library.
    frames: Vec<String>,
}

fn is_offset(frame: &str) -> bool {
    frame.starts_with("0x")
}

impl Interrupt {
    fn parse(line: &str) -> Self {
        let mut words = line.split_whitespace();
        let kind = if words.next() == Some("cancel") { Kind::Cancel } else { Kind::Terminate };
        let pid = words.next().and_then(|pid| pid.parse().ok()).expect("a pid");
        Self { kind, pid, frames: words.map(str::to_owned).collect() }
    }

    pub fn is_beneath_library(&self) -> bool {
        self.frames.iter().any(|frame| is_offset(frame))
    }

    /// Returns a line for each frame. Leaves out those of the standard library and of pgrx.
    pub fn stack(&self) -> String {
        let names = self.frames.iter().map(|frame| if is_offset(frame) { function_at(frame) } else { frame.clone() });
        let is_telling = |name: &String| name.contains("queen") || !name.contains("::");
        names.filter(is_telling).map(|name| format!("\n      {name}")).collect()
    }
}

/// Returns the name of the function at an offset of queen's library, or the offset if addr2line is missing.
fn function_at(offset: &str) -> String {
    static QUEEN: LazyLock<PathBuf> = LazyLock::new(|| server_folder("--pkglibdir").join("queen.so"));
    let output = Command::new("addr2line").args(["--functions", "--demangle", "-e"]).arg(&*QUEEN).arg(offset).output();
    let text = output.map(|output| String::from_utf8_lossy(&output.stdout).into_owned()).unwrap_or_default();
    text.lines().next().unwrap_or(offset).to_owned()
}

/// The file to which the library appends a line before each interrupt.
pub struct InterruptLog(BufReader<File>);

impl InterruptLog {
    pub fn create(cluster: &Cluster) -> Self {
        let path = cluster.socket_dir().join("interrupts");
        let file = File::create_new(&path).expect("a file for the interrupts");
        file.set_permissions(Permissions::from_mode(0o666)).expect("rights for PostgreSQL's user");
        Self(BufReader::new(file))
    }

    /// Returns the oldest interrupt that it has not returned yet.
    pub fn take(&mut self) -> Option<Interrupt> {
        let mut line = String::new();
        self.0.read_line(&mut line).expect("the file of the interrupts");
        (!line.is_empty()).then(|| Interrupt::parse(&line))
    }
}
