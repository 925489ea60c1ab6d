"""The configuration of Sphinx."""

from pygments.lexers.shell import BashLexer
from pygments.lexers.special import TextLexer
from sphinx.application import Sphinx

project = "HQueue"
root_doc = "docs/README"
extensions = ["myst_parser"]
myst_enable_extensions = ["strikethrough"]
# Headings get the anchors that forges give them.
myst_heading_anchors = 6
# Flags such as --help must keep their two hyphens.
smartquotes = False
highlight_language = "text"
# Pages outside docs/ need no place in the navigation, and an example may be a fragment that its lexer cannot parse.
suppress_warnings = ["toc.not_included", "misc.highlighting_failure"]

html_theme = "furo"
html_title = "HQueue"
html_static_path = ["static"]
html_css_files = ["site.css"]
html_js_files = ["excerpts.js"]
html_copy_source = False
html_use_index = False
html_show_copyright = False
html_show_sphinx = False


def setup(app: Sphinx) -> None:
    app.add_lexer("hqueue", BashLexer)
    app.add_lexer("output", TextLexer)
