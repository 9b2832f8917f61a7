//! Code blocks of the pages in `docs/`.

/// Returns the first block under the heading.
pub fn block(page: &'static str, heading: &str) -> &'static str {
    let place = page
        .find(&format!("# {heading}\n"))
        .unwrap_or_else(|| panic!("the page has no {heading:?}"));
    let (_, code) = page[place..].split_once("\n```").expect("a block");
    let (_, code) = code.split_once('\n').expect("a line of the fence");
    code.split_once("```").expect("the block ends").0
}

/// Returns all blocks in `language`.
pub fn blocks<'a>(page: &'a str, language: &str) -> Vec<&'a str> {
    let fence = format!("```{language}\n");
    page.split(&fence)
        .skip(1)
        .map(|rest| rest.split_once("```").expect("the block ends").0)
        .collect()
}
