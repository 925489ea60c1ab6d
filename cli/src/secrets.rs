//! Files of webhook signing secrets and of fixed headers. No error or warning repeats their contents.

use hqueue_metadata::SigningSecret;
use hqueue_protocol::text::trim;

use crate::failure::Failure;
use crate::stderr::warn;
use crate::text_file::TextFile;
use crate::typography::is_quote;

pub(crate) fn signing_secrets(file: &TextFile) -> Result<Vec<String>, Failure> {
    entries(file, "secret", |line, _| {
        let text = expand(line.split('#').next().unwrap_or_default())?;
        Ok(SigningSecret::try_from(trim(&text).trim_matches(is_quote).to_owned())?.into())
    })
}

/// Returns one `Name: value` per header. The broker validates them.
pub(crate) fn headers(file: &TextFile) -> Result<Vec<String>, Failure> {
    entries(file, "header", |line, place| {
        let line = line.replace('\t', " ") + " ";
        let (header, comment) = line.split_once(" # ").map_or((&*line, None), |(header, comment)| (header, Some(comment)));
        let (name, value) = header.split_once(':').ok_or("expected Name: value")?;
        let removed = comment.map(|_| r"the comment is not sent; write \# if it is part of the value");
        removed.into_iter().chain(oddity(trim(value))).for_each(|what| warn(format_args!("{place}: {what}")));
        Ok(format!("{name}: {}", expand(trim(&value.replace(r" \#", " #")))?))
    })
}

fn oddity(value: &str) -> Option<&'static str> {
    let is_variable = |word: &str| word.starts_with(['$', '%']) && !word.contains("${") && crate::paths::has_variable(word);
    if value.contains(" #") {
        Some("the # is sent as part of the value; a comment has a space after its #")
    } else if value.starts_with(is_quote) && value.ends_with(is_quote) {
        Some("the quotes are sent as part of the value")
    } else {
        value.split([' ', '=']).any(is_variable).then_some("the value is sent as it is; write a variable as ${NAME}")
    }
}

/// Parses each line that is neither blank nor a comment. `parse` also gets the line's place, for warnings.
fn entries(file: &TextFile, kind: &str, parse: impl Fn(&str, &str) -> Result<String, String>) -> Result<Vec<String>, Failure> {
    let mut entries = Vec::new();
    for (line, number) in file.text.lines().map(trim).zip(1..).filter(|(line, _)| !line.is_empty() && !line.starts_with('#')) {
        let place = format!("{}: line {number}", file.name);
        entries.push(parse(line, &place).map_err(|why| Failure::failed(format!("{place}: {why}")))?);
    }
    if entries.is_empty() { Err(Failure::failed(format!("{}: the file contains no {kind}", file.name))) } else { Ok(entries) }
}

/// The value of an environment variable, unless it is unset or blank.
pub(crate) fn variable(name: &str) -> Option<String> {
    std::env::var_os(name).map(|value| trim(&value.to_string_lossy()).to_owned()).filter(|value| !value.is_empty())
}

pub(crate) fn is_variable_name(name: &str) -> bool {
    !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}

/// Replaces each `${NAME}` with that variable. `$${` stands for a literal `${`.
fn expand(mut rest: &str) -> Result<String, String> {
    let mut out = String::new();
    while let Some((before, after)) = rest.split_once("${") {
        if before.ends_with('$') {
            out.extend([before, "{"]);
            rest = after;
            continue;
        }
        let (name, after) = after
            .split_once('}')
            .filter(|(name, _)| is_variable_name(name))
            .ok_or("expected ${NAME}, or $${ for a literal ${")?;
        let value = variable(name).ok_or_else(|| format!("the variable {name} is not set"))?;
        if value.contains(['\r', '\n']) {
            return Err(format!("the variable {name} has more than one line"));
        }
        out.extend([before, &value]);
        rest = after;
    }
    Ok(out + rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn header_files_have_comments_and_variables() {
        let read =
            |text: &str| headers(&TextFile { name: "f".to_owned(), text: text.to_owned() }).map_err(|error| error.to_string());
        let path = format!("d: x{}", variable("PATH").unwrap());
        let found = read("# all\na: 1\t# one\n\nb: x#y #5\nc: 1 \\# $${A}\nd: x${PATH}").unwrap();
        assert_eq!(found, ["a: 1", "b: x#y #5", "c: 1 # ${A}", &path]);
        assert_eq!(read("\na: ${NO_SUCH_KEY}").unwrap_err(), "f: line 2: the variable NO_SUCH_KEY is not set");
    }
}
