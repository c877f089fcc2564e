//! Renders the catalog as the generated part of `docs/reference/sql.md`.

use super::catalog::{Catalog, Chapter, ESSENTIALS_TITLE, Entry, Relation};
use super::function::Function;
use super::markdown::{Markdown, code_block, code_list, heading_link, table};

pub fn render(catalog: &Catalog) -> String {
    let (internal, public): (Vec<&Chapter>, Vec<&Chapter>) = catalog.chapters.iter().partition(|c| c.is_internal());
    let markdown = Markdown { headings: public.iter().flat_map(|c| &c.entries).map(Entry::name).collect() };
    let mut page = essentials(catalog, &markdown);
    page += &format!("## All chapters\n\n{}", contents(&public, &catalog.types));
    for chapter in public {
        page += &format!("## {}\n\n", chapter.title);
        for entry in &chapter.entries {
            page += &format!("### {}\n\n", entry.name());
            page += &match entry {
                Entry::Function(function) => describe_function(function, &catalog.types, &markdown),
                Entry::View(view) => format!("A view. {}{}", describe_relation(view, &markdown), roles(&view.roles)),
            };
        }
    }
    page += "## Row types\n\n";
    for row_type in &catalog.types {
        page += &format!("### Type {}\n\n{}", row_type.name, describe_relation(row_type, &markdown));
    }
    internal.into_iter().fold(page, |page, chapter| page + &list_internal(chapter, &markdown))
}

fn essentials(catalog: &Catalog, markdown: &Markdown) -> String {
    let rows = catalog.essentials().map(|function| {
        let first_line = function.header.summary.lines().next().unwrap_or_default();
        let sentence = first_line.split(". ").next().unwrap_or_default().trim_end_matches('.');
        vec![heading_link(&function.name, &function.name), markdown.inline(sentence)]
    });
    format!("## {ESSENTIALS_TITLE}\n\n{}", table(&["function", "purpose"], rows))
}

fn contents(chapters: &[&Chapter], types: &[Relation]) -> String {
    let row = |title: &str, links: Vec<String>| vec![heading_link(title, title), links.join(", ")];
    let rows = chapters.iter().map(|chapter| {
        row(&chapter.title, chapter.entries.iter().map(|entry| heading_link(entry.name(), entry.name())).collect())
    });
    table(&["chapter", "names"], rows.chain([row("Row types", types.iter().map(type_link).collect())]))
}

fn type_link(row_type: &Relation) -> String {
    heading_link(&row_type.name, &format!("Type {}", row_type.name))
}

fn describe_function(function: &Function, types: &[Relation], markdown: &Markdown) -> String {
    let header = &function.header;
    let section = |title: &'static str| {
        let text = header.fields.get(title).filter(|text| *text != "None.");
        text.map(|text| format!("**{title}:** {}", markdown.blocks(text))).unwrap_or_default()
    };
    let arguments = header.arguments().map_or_else(
        || section("Arguments"),
        |arguments| {
            let rows = arguments.iter().map(|(name, meaning)| vec![format!("`{name}`"), markdown.inline(meaning)]);
            table(&["argument", "meaning"], rows)
        },
    );
    let row_type = types.iter().find(|row_type| function.result.ends_with(&format!("queen.{}", row_type.name)));
    [
        code_block(&signature(function)),
        markdown.blocks(&header.summary),
        format!("```sql\n{}\n```\n\n", header.examples().collect::<Vec<_>>().join("\n")),
        markdown.blocks(&header.fields.description),
        arguments,
        section("Result"),
        row_type.map(|row_type| format!("**Columns:** see {}.\n\n", type_link(row_type))).unwrap_or_default(),
        section("Errors"),
        section("Locks"),
        roles(&function.roles),
    ]
    .concat()
}

fn signature(function: &Function) -> String {
    let call = format!("{}({})", function.name, function.inputs.join(", ").replace(" DEFAULT ", " = "));
    if function.is_procedure {
        format!("CALL {call}")
    } else {
        format!("{call} → {}", function.result.replace("queen.", ""))
    }
}

fn roles(roles: &[String]) -> String {
    format!("**Roles:** {}\n\n", if roles.is_empty() { "only superusers".to_owned() } else { code_list(roles) })
}

fn describe_relation(relation: &Relation, markdown: &Markdown) -> String {
    let rows = relation.columns.iter().map(|column| {
        let data_type = column.data_type.as_ref().map(|data_type| format!(" {data_type}")).unwrap_or_default();
        vec![format!("`{}`{data_type}", column.name), markdown.inline(&column.comment)]
    });
    markdown.blocks(&relation.comment) + &table(&["column", "meaning"], rows)
}

fn list_internal(chapter: &Chapter, markdown: &Markdown) -> String {
    let rows = chapter.entries.iter().filter_map(|entry| match entry {
        Entry::Function(f) => Some(vec![
            format!("`{}`", f.name),
            markdown.inline(&f.header.summary.replace('\n', " ")),
            code_list(&f.roles),
        ]),
        Entry::View(_) => None,
    });
    let advice = "Do not call these. Some are granted, because views and functions call them with your rights.";
    format!("## {}\n\n{advice}\n\n{}", chapter.title, table(&["function", "purpose", "roles"], rows))
}
