#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""manual.py DIRECTORY MAN_PAGE...: renders the tree's Markdown files, the man pages and the files that they link to.

Run it at the top of the tree. It replaces DIRECTORY, unless a link or an anchor is broken. The Markdown is GitHub's,
so a page reads the same on a code host. All links are relative and the search index is a script, so file:// works.
"""
import json
import os
import re
import shutil
import subprocess
import sys
from html import escape
from pathlib import Path
from urllib.parse import quote, unquote, urlsplit

import lxml.html
from lxml.html import HtmlElement, builder
from markdown_it import MarkdownIt
from pygments import formatters, highlight, lexers, util

INDEX = "docs/README.md"
SEARCH = "search"
MENTION = re.compile(r"(?<![\w./-])((?:lib)?drmq[\w.-]*)\(([1-8])\)|/usr/share/doc/drmq/(docs/[\w/-]+\.md)")
PAGE = """<!DOCTYPE html>
<html lang="en"><meta charset="utf-8"><meta name="viewport" content="width=device-width, initial-scale=1">
<title>{title}</title><link rel="stylesheet" href="{top}/manual.css"><script defer src="{top}/manual.js"></script>
<header><a href="{top}/index.html">DRMQ manual</a><a href="#_contents">Contents</a>
<form action="{top}/search.html"><input type="search" name="q" placeholder="Search" aria-label="Search"></form></header>
{main}<nav id="_contents">{navigation}</nav></html>
"""

man_pages = {f"man/{Path(page).name}": page for page in sys.argv[2:]}
files = subprocess.check_output(["make/sources.sh"], text=True).split("\0")[:-1]
directories = {str(parent) for file in files for parent in Path(file).parents}


def is_image(source: str) -> bool:
    return source.endswith((".png", ".jpg", ".svg"))


def output(source: str) -> str:
    return "index.html" if source == INDEX else source if is_image(source) else source.removesuffix(".md") + ".html"


def url(source: str, start: str, anchor: str = "") -> str:
    return quote(os.path.relpath(output(source), Path(output(start)).parent)) + (f"#{anchor}" if anchor else "")


def colored(code: str, language: str, file: str = "") -> str:
    try:
        lexer = lexers.get_lexer_by_alias(language) if language else lexers.get_lexer_for_filename(file)
    except util.ClassNotFound:
        return escape(code)
    return str(highlight(code, lexer, formatters.HtmlFormatter(nowrap=True)))


def listing(directory: Path) -> str:
    names = [os.path.relpath(file, directory) for file in files if file.startswith(f"{directory}/")]
    return "".join(f'<div><a href="/{quote(f"{directory}/{name}")}">{escape(name)}</a></div>' for name in names)


def render(source: str) -> HtmlElement:
    """Returns the content of a page, whose links still name files of the tree."""
    text = f"<h1>{escape(source)}</h1>"
    if source in man_pages:
        text = subprocess.check_output(["mandoc", "-Thtml", "-Ofragment", man_pages[source]], text=True)
        text = re.sub(r'<table class="(head|foot)">.*?</table>', "", text, flags=re.S)
        text = re.sub(r"(</?h)([12])", lambda match: f"{match[1]}{int(match[2]) + 1}", text)
        text = f"<h1>{Path(source).stem}({source[-1]})</h1>" + re.sub(r'<a class="Xr">(.*?)</a>', r"\1", text)
    elif source in directories:
        text += listing(Path(source))
    elif source.endswith(".md"):
        markdown = MarkdownIt("commonmark", {"highlight": lambda code, language, _: colored(code, language)})
        text = markdown.enable(["table", "strikethrough"]).render(Path(source).read_text())
        if Path(source).match("docs/examples/*/README.md"):
            text += "<h2>Files</h2>" + listing(Path(source).parent)
    else:
        text += f"<pre>{colored(Path(source).read_text(errors='replace'), '', source)}</pre>"
    main = lxml.html.fragment_fromstring(text, create_parent="main")
    for cell in main.xpath(".//table[thead]//td"):  # In a narrow window, each cell shows its column's heading.
        cell.set("data-column", cell.xpath("string(../../../thead/tr/th[$n])", n=cell.getparent().index(cell) + 1))
    for code in main.xpath(".//code[string-length() < 30 and not(contains(., ' ') or parent::pre)]"):
        code.classes.add("word")  # A line must not end within --json.
    slugs = []
    for heading in main.xpath("(.//h1|.//h2|.//h3|.//h4|.//h5|.//h6)[not(@id)]"):
        slugs.append(slug := re.sub(r"[^\w -]", "", heading.text_content().lower()).replace(" ", "-"))
        heading.set("id", slug + (f"-{slugs.count(slug) - 1}" if slugs.count(slug) > 1 else ""))
    return main


def link_mentions(main: HtmlElement, pages: dict[str, HtmlElement]) -> None:
    """Turns drmq(7) and the paths of installed guides into links. "drmq(7), TLS" leads to that section."""
    for text in main.xpath(".//text()[not(ancestor::a or ancestor::pre or ancestor::h1)]"):
        node, end = text.getparent(), len(text)
        for match in reversed(list(MENTION.finditer(text))):
            target = match[3] or f"man/{match[1]}.{match[2]}"
            rest = words(text[match.end():])
            headings = pages[target].xpath(".//h2|.//h3") if target in man_pages else []
            anchor = next((h.get("id") for h in headings if rest.startswith(f", {words(h.text_content())}")), "")
            link = builder.A(match[0], href=f"/{target}#{anchor}")
            setattr(node, "tail" if text.is_tail else "text", text[:match.start()])
            link.tail, end = text[match.end():end], match.start()
            parent = node.getparent() if text.is_tail else node
            parent.insert(parent.index(node) + 1 if text.is_tail else 0, link)


def words(text: str) -> str:
    return " ".join(text.split())


def read_pages() -> dict[str, HtmlElement]:
    """Renders each page and each file that one leads to, and makes their links relative. Exits if any is broken."""
    queue = [*man_pages, *(file for file in files if file.endswith(".md") or file.startswith("docs/"))]
    pages = {source: render(source) for source in man_pages}
    links, errors = [], []
    for source in queue:
        if is_image(source):
            continue
        main = pages[source] = pages[source] if source in pages else render(source)
        link_mentions(main, pages)
        for element, attribute, written, _ in main.iterlinks():
            link = urlsplit(written)
            if link.scheme or link.netloc:
                errors += [] if element.tag == "a" else [f"{source}: {written} would be loaded from the network"]
                continue
            target = os.path.normpath(Path(source).parent / unquote(link.path)).lstrip("/") if link.path else source
            if (readme := os.path.normpath(f"{target}/README.md")) in files and source != readme:
                target = readme
            if target not in files and target not in directories:
                errors.append(f"{source}: {written.strip('/#')} does not exist")
                continue
            queue += [] if target in queue else [target]
            links.append((source, target, unquote(link.fragment)))
            element.set(attribute, url(target, source, link.fragment))
            element.set("data-source", target)
    anchors = {(source, anchor) for source, main in pages.items() for anchor in main.xpath(".//@id")}
    errors += [f"{s}: {target} has no heading #{a}" for s, target, a in links if a and (target, a) not in anchors]
    if errors:
        sys.exit("\n".join(errors))
    return pages


def title(main: HtmlElement) -> str:
    return words(main.xpath("string(.//h1)"))


def navigation(source: str, pages: dict[str, HtmlElement]) -> str:
    """Lists the index's headings and the first column of its tables, then the man pages, and this page's sections."""
    entries = [(e.get("data-source"), e.text_content()) for e in pages[INDEX].xpath("h2|.//td[1]//a[@data-source]")]
    entries += [(page, title(pages[page])) for page in sorted(man_pages, key=lambda page: (page[-1] == "3", page[-1]))]
    text = ""
    for target, name in entries:
        current = ' aria-current="page"' if target == source else ""
        text += f'<a href="{url(target, source)}"{current}>{escape(name)}</a>' if target else f"<b>{escape(name)}</b>"
        for heading in pages[source].iter("h2") if current else []:
            text += f'<a class="section" href="#{heading.get("id")}">{escape(heading.text_content())}</a>'
    return text


def passages(source: str, main: HtmlElement) -> list[list[str]]:
    """Divides a page at its headings and at a man page's terms. Each passage has a URL, two titles and its text."""
    is_title = "@id and (self::h1 or self::h2 or self::h3 or self::h4 or self::dt)"
    result = [[url(source, SEARCH), title(main), "", ""]]
    for node in main.xpath(f".//*[{is_title}]|.//text()[not(ancestor::*[{is_title}])]"):
        if isinstance(node, str):
            result[-1][3] += node
        elif node.tag != "h1":
            result.append([url(source, SEARCH, node.get("id")), title(main), node.text_content(), ""])
    return [[words(field) for field in passage] for passage in result]


def write_site(site: Path) -> None:
    pages = read_pages()
    index = [passage for source, main in pages.items() if source in man_pages or source.endswith(".md") or
             source.startswith("docs/") for passage in passages(source, main)]
    pages[SEARCH] = builder.E.main(builder.H1("Search"), builder.DIV(id="results"), builder.SCRIPT(src="passages.js"))
    shutil.rmtree(site, ignore_errors=True)
    for source in [*pages, *filter(is_image, files)]:
        path = site / output(source)
        path.parent.mkdir(parents=True, exist_ok=True)
        if is_image(source):
            shutil.copyfile(source, path)
            continue
        path.write_text(PAGE.format(title=escape(title(pages[source])), top=os.path.relpath(site, path.parent),
                                    main=lxml.html.tostring(pages[source], encoding="unicode"),
                                    navigation=navigation(source, pages)))
    (site / "passages.js").write_text(f"const passages = {json.dumps(index)};\n")
    for name in "manual.css", "manual.js":
        shutil.copyfile(Path("make", name), site / name)
    print(f"The manual is at {(site / 'index.html').resolve().as_uri()}")


write_site(Path(sys.argv[1]))
