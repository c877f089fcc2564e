//! Checks that the broker never takes a number out of its type. A part of `cargo xtask layers`.

const BROKER: &str = "src/broker/";
const ADVICE: &str = "only the edges unwrap a number; give its type in crates/queen-core/src/types/ a method instead";

/// Returns a line for each call of `raw` in a file of the broker.
pub fn problems(file: &str, text: &str) -> Vec<String> {
    let unwraps = |line: &str| {
        let code = line.split("//").next().unwrap_or_default();
        code.contains(".raw()") || code.contains("::raw(") || code.contains("::raw)")
    };
    let lines = (1..).zip(text.lines()).filter(|&(_, line)| file.starts_with(BROKER) && unwraps(line));
    lines.map(|(number, _)| format!("{file}:{number}: raw is not allowed here: {ADVICE}")).collect()
}

#[cfg(test)]
mod tests {
    use super::problems;

    #[test]
    fn only_the_broker_may_not_unwrap_a_number() {
        for code in ["pid.raw() + 1", "offsets.map(Offset::raw)", "Micros::raw(pause)"] {
            assert_eq!(problems("src/broker/once.rs", code).len(), 1, "{code}");
            assert_eq!(problems("src/tables/mod.rs", code), [""; 0]);
        }
        assert_eq!(problems("src/broker/once.rs", "let raw = segment.raw; // not pid.raw()"), [""; 0]);
    }
}
