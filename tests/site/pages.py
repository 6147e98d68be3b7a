"""Hooks of MkDocs that make a site of pages which are written to be read in the repository.

Files outside docs/ that users need become pages under repository/. A link to any other file
outside docs/ becomes its path, so that the site can be read offline.
"""

import logging
import os
import re
import tomllib
from pathlib import Path

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files, InclusionLevel
from mkdocs.structure.pages import Page

ROOT = Path(__file__).resolve().parents[2]
DOCS = ROOT / "docs"
OUTSIDE = "repository/"
IN_NAVIGATION = (
    "ARCHITECTURE",
    "CHANGELOG",
    "CONTRIBUTING",
    "RELEASING",
    "SECURITY",
    "engine/log/FORMATS",
    "tests/README",
)
#: Files in these folders are copied in if a page links to them, and so are all pictures.
COPIED = ("deploy", "samples", "bindings/python/samples", "benches/results")
PICTURES = (".svg", ".png")
LANGUAGES = {"service": "ini", "yml": "yaml", "Dockerfile": "docker"}

_FENCE = r"^(?P<fence> *`{3,})(?P<language>[^`\n]*)\n(?P<code>(?s:.*?))^(?P=fence)$"
FENCE = re.compile(_FENCE, re.MULTILINE)
#: Also matches code, without a target, so that nothing in code is taken for a link.
LINK = re.compile(
    _FENCE + r"|`[^`\n]+`|\[(?P<text>(?:`[^`\n]+`|[^\[\]`])*)\]"
    r"\((?P<target>[^\s:#)]+)(?P<anchor>#[^\s)]*)?\)",
    re.MULTILINE,
)

log = logging.getLogger("mkdocs.hooks.pages")


def anchor(heading: str, separator: str) -> str:
    """GitHub's anchor. Unlike that of MkDocs, it keeps runs of hyphens."""
    return re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", separator)


def plain_fence(block: re.Match[str]) -> str:
    """A block of Rust as rustdoc shows it: without attributes and hidden lines."""
    if block["language"].split(",")[0] != "rust":
        return block[0]
    code = re.sub(r"(?m)^ *#( .*)?\n", "", block["code"])
    return f"{block['fence']}rust\n{code}{block['fence']}"


def uri_of(path: Path) -> str:
    if path.is_relative_to(DOCS):
        return str(path.relative_to(DOCS))
    suffix = "" if path.suffix in (".md", *PICTURES) else ".md"
    return f"{OUTSIDE}{os.path.relpath(path, ROOT)}{suffix}"


def target_of(link: re.Match[str], page: Path) -> Path:
    return Path(os.path.normpath(page.parent / link["target"]))


def copy_of(path: Path, config: MkDocsConfig) -> File:
    content = path.read_bytes()
    if path.suffix not in (".md", *PICTURES):
        kind = path.name.rpartition(".")[2]
        head = f"---\nsearch:\n  exclude: true\n---\n# `{path.relative_to(ROOT)}`\n\n"
        content = f"{head}````{LANGUAGES.get(kind, kind)}\n".encode() + content + b"\n````\n"
    unlisted = InclusionLevel.NOT_IN_NAV
    return File.generated(config, uri_of(path), content=content, inclusion=unlisted)


def on_config(config: MkDocsConfig) -> None:
    config.mdx_configs["toc"]["slugify"] = anchor
    # Not as `repo_url`, with which the theme would ask that host for the number of stars.
    package = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]
    config.copyright = f"Quorate {package['version']}, from {package['repository']}"


def on_files(files: Files, config: MkDocsConfig) -> None:
    waiting = [*DOCS.rglob("*.md"), *(ROOT / f"{name}.md" for name in IN_NAVIGATION)]
    seen = set()
    while waiting:
        path = waiting.pop()
        if path in seen or not path.is_file():
            continue
        seen.add(path)
        if not path.is_relative_to(DOCS):
            files.append(copy_of(path, config))
        if path.suffix == ".md":
            links = LINK.finditer(path.read_text(encoding="utf-8"))
            for target in (target_of(link, path) for link in links if link["target"]):
                is_copied = any(target.is_relative_to(ROOT / folder) for folder in COPIED)
                if is_copied or target.suffix in PICTURES:
                    waiting.append(target)


def on_page_markdown(markdown: str, page: Page, config: MkDocsConfig, files: Files) -> str:
    uri = page.file.src_uri
    source = ROOT / uri.removeprefix(OUTSIDE) if uri.startswith(OUTSIDE) else DOCS / uri
    if uri.startswith("reference/python/"):
        # Its many short headings would come before the guides in every search.
        page.meta["search"] = {"boost": 0.8 if source.stem == "quorate" else 0.4}

    def relink(link: re.Match[str]) -> str:
        if not link["target"]:
            return link[0]
        target = target_of(link, source)
        if files.get_file_from_path(uri_of(target)):
            relative = os.path.relpath(uri_of(target), Path(uri).parent)
            return f"[{link['text']}]({relative}{link['anchor'] or ''})"
        path = os.path.relpath(target, ROOT)
        if not target.exists():
            log.warning("%s links to %s, which does not exist", uri, path)
        if f"/{path}".endswith("/" + link["text"].strip("`/")):
            return f"`{path}`"
        return f"{link['text']} (`{path}` in the source)"

    return LINK.sub(relink, FENCE.sub(plain_fence, markdown))


def on_page_content(html: str, page: Page, config: MkDocsConfig, files: Files) -> str:
    # GitHub drops the backslash of a bar in a table's cell also in code; Python-Markdown does not.
    html = re.sub(r"<td.*?</td>", lambda cell: cell[0].replace(r"\|", "|"), html)
    # Pygments knows only the shell's prompt, and takes what is typed after `shop>` for output.
    html = re.sub(r'<span class="go">(\w+&gt; )(.*?)</span>', r'<span class="gp">\1</span>\2', html)
    # A method's heading gets its class, or a search would show many results named just "get".
    member = r'(<h3 id="quorate[\w.]*\.([A-Z]\w*\.)\w+"[^>]*>\s*<span class="doc [^>]*>)'
    return re.sub(member, r"\1\2", html)
