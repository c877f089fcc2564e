//! Freezes the examples of the manual: the blocks that the layer docs runs, with their output, a file for each page.

#[allow(dead_code, reason = "the tests of the documents use the rest")]
#[path = "../../../tests/docs/markdown.rs"]
mod markdown;

use eyre::{Context, Result};
use markdown::Language;
use std::fs;
use std::path::Path;

pub fn freeze(root: &Path, folder: &Path) -> Result<()> {
    fs::create_dir_all(folder)?;
    // Git's list leaves out the pages of installed packages.
    for page in super::tracked_files(root, &["README.md", "docs/*.md", "tests/docs/*.md"])? {
        let page = root.join(page);
        let examples =
            examples(&fs::read_to_string(&page).wrap_err_with(|| format!("cannot read {}", page.display()))?);
        if !examples.is_empty() {
            let name = page.strip_prefix(root)?.with_extension("txt").to_string_lossy().replace('/', "-");
            fs::write(folder.join(name), examples)?;
        }
    }
    Ok(())
}

fn examples(page: &str) -> String {
    let mut text = String::new();
    for block in markdown::blocks(page) {
        let tag = if block.language == Language::Sql { "sql" } else { "sh" };
        text += &format!("```{tag}\n{}\n```\n", block.code);
        text.extend(block.expected.map(|output| format!("```text\n{output}\n```\n")));
    }
    text
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_blocks_that_run_are_kept_with_their_own_output() {
        let page = "# A\n```sql\nSELECT 1;\n```\n\n```text\n1\n```\n```sh no-run\nmake\n```\n- b\n  ```sh\n  ls\n  ```\nc\n```text\nd\n```\n";
        assert_eq!(super::examples(page), "```sql\nSELECT 1;\n```\n```text\n1\n```\n```sh\nls\n```\n");
    }
}
