"""Prints the files on the pages of Python's indexes (PEP 503 and 691), whose URLs are on the standard input.

It runs in a snapshot's image with any Python from 3.7 on. pip itself may be in the workspace, which that image lacks.
"""

from __future__ import annotations

import gzip
import json
import os
import re
import ssl
import sys
from concurrent.futures import ThreadPoolExecutor
from html.parser import HTMLParser
from urllib.error import HTTPError
from urllib.parse import unquote, urlsplit
from urllib.request import Request, urlopen

JSON = "application/vnd.pypi.simple.v1+json"
HEADERS = {
    "Accept": f"{JSON}, application/vnd.pypi.simple.v1+html; q=0.1, text/html; q=0.01",
    "Accept-Encoding": "gzip",
    "Cache-Control": "max-age=0",
    "User-Agent": "troupe",
}
ARCHIVE = re.compile(r"\.(whl|zip|tgz|tbz|txz|tlz|tar(\.\w+)?)$")
# An extra index answers so for a project that it lacks, and pip then goes on without it.
ABSENT = (403, 404)
TLS = ssl.create_default_context(cafile=os.environ.get("PIP_CERT") or os.environ.get("REQUESTS_CA_BUNDLE"))


def describe(url: str, is_yanked: bool, details: list[object]) -> str:
    """Returns the line of a file. It leaves out the address, whose signature may differ in each answer."""
    parts = urlsplit(url)
    name = unquote(parts.path.rsplit("/", 1)[-1])
    if not ARCHIVE.search(name):
        return ""
    state = "yanked" if is_yanked else "offered"
    return f"{state}\t{name}\t{json.dumps([parts.fragment, *details], sort_keys=True)}\n"


class Anchors(HTMLParser):
    def __init__(self) -> None:
        super().__init__()
        self.lines: list[str] = []

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        values = dict(attrs)
        if tag == "a":
            details: list[object] = [values.get("data-requires-python")]
            self.lines.append(describe(values.get("href") or "", "data-yanked" in values, details))


def list_files(url: str) -> list[str]:
    try:
        with urlopen(Request(url, headers=HEADERS), timeout=15, context=TLS) as response:
            headers = response.headers
            body = response.read()
    except HTTPError as error:
        if error.code in ABSENT:
            return []
        raise

    if headers.get("Content-Encoding") == "gzip":
        body = gzip.decompress(body)
    if headers.get_content_type() == JSON:
        return [
            describe(file["url"], bool(file.get("yanked")), [file.get("hashes"), file.get("requires-python")])
            for file in json.loads(body)["files"]
        ]

    anchors = Anchors()
    anchors.feed(body.decode(headers.get_content_charset("utf-8")))
    return anchors.lines


def main() -> None:
    urls = sys.stdin.read().splitlines()
    with ThreadPoolExecutor(16) as pool:
        answers = {url: pool.submit(list_files, url) for url in urls}
        for url, answer in answers.items():
            error = answer.exception()
            if error:
                sys.exit(f"cannot read {url}: {error}")
            sys.stdout.write(f"page\t{url}\n" + "".join(answer.result()))


if __name__ == "__main__":
    main()
