//! Where typed lines are kept, and which are not.

use std::fs;
use std::io;
use std::path::PathBuf;

use hqueue_metadata::MIN_TOKEN_BYTES;

/// The file, in a folder that is made if it is not there. `None` without a home.
pub(super) fn file() -> Option<io::Result<PathBuf>> {
    let absolute = |variable| std::env::var_os(variable).map(PathBuf::from).filter(|path| path.is_absolute());
    let state = absolute("XDG_STATE_HOME").or_else(|| absolute("HOME").map(|home| home.join(".local/state")))?;
    let folder = state.join("hqueue");
    Some(fs::create_dir_all(&folder).map(|()| folder.join("history")))
}

/// Lines with a password are not.
pub(super) fn is_kept(line: &str) -> bool {
    let has_long_segment =
        |url: &str| url.split(' ').take(1).flat_map(|url| url.split('/').skip(1)).any(|part| part.len() >= MIN_TOKEN_BYTES);
    let has_secret_url = line.split("://").skip(1).any(|url| url.contains(['@', '?']) || has_long_segment(url));
    let mut words = line.split(|c: char| !c.is_ascii_alphanumeric() && c != '_' && c != '-');
    let has_token = words.any(|word| word.starts_with("hq_") && word.len() > 40);
    !line.trim().is_empty()
        && !has_secret_url
        && !has_token
        && !line.contains("whsec_")
        && !line.contains("--zookeeper-auth")
        && !line.contains("zookeeper_auth")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_with_a_token_in_a_path_is_not_kept() {
        assert!(is_kept("add_subscriber q s --address https://hooks.example.com/paid --notify a-long-name-of-a-queue"));
        for url in
            ["https://a.test/0123456789abcdef", "https://a.test:x/0123456789abcdef#a", "{a=>http://a.test/0123456=89abcdef}"]
        {
            assert!(!is_kept(&format!("add_subscriber q s {url}")), "{url}");
        }
    }

    #[test]
    fn passwords_are_not_kept() {
        assert!(is_kept("list") && !is_kept("  "));
        assert!(!is_kept("add_subscriber q s --address https://a.test/?token=x"));
        assert!(is_kept("status hq_orders") && !is_kept(&format!("list --token-file=hq_{}", "x".repeat(43))));
        assert!(!is_kept("list --connect zk://a --zookeeper-auth u:secret"));
    }
}
