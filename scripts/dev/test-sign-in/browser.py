"""A browser without JavaScript: it keeps cookies, follows redirects, and sends forms."""

from html.parser import HTMLParser
from urllib.error import HTTPError
from urllib.parse import urlencode, urljoin
from urllib.request import HTTPCookieProcessor, ProxyHandler, build_opener

from harness.processes import wait_seconds


class Page(HTMLParser):
    def __init__(self, url: str, status: int, html: str) -> None:
        super().__init__()
        self.url = url
        self.status = status
        self.text = ""
        self.fields: dict[str, str] = {}
        self.refresh_url = ""
        self.feed(html)

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        values = {name: value or "" for name, value in attrs}
        if tag == "input" and "name" in values and values.get("type") != "checkbox":
            self.fields[values["name"]] = values.get("value", "")
        if tag == "meta" and values.get("http-equiv") == "refresh":
            self.refresh_url = urljoin(self.url, values["content"].partition("url=")[2])

    def handle_data(self, data: str) -> None:
        self.text = " ".join([self.text, *data.split()])


class Browser:
    def __init__(self) -> None:
        self.opener = build_opener(HTTPCookieProcessor(), ProxyHandler({}))
        self.opener.addheaders = [("Accept", "text/html")]

    def open(self, url: str, form: dict[str, str] | None = None) -> Page:
        try:
            response = self.opener.open(url, urlencode(form).encode() if form else None, wait_seconds())
        except HTTPError as refusal:
            response = refusal
        with response:
            page = Page(response.url, response.status, response.read().decode())
        return self.open(page.refresh_url) if page.refresh_url else page

    def submit(self, page: Page, **fields: str) -> Page:
        return self.open(page.url, page.fields | fields)
