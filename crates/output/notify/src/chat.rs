//! Builds the bodies that chat services expect. In each, what users wrote stays text: it formats nothing, links
//! nowhere and mentions nobody.

use common::text::shorten;
use domain::WebhookFormat;
use serde_json::{Value, json};

use crate::message::{Fact, Message, Tone, escape_for_chat};

/// Slack refuses a section of more than 3,000 characters, and Teams a card of more than 28 KB.
const MAX_FACT_CHARS: usize = 400;

pub(crate) fn body(message: &Message, format: WebhookFormat) -> String {
    match format {
        WebhookFormat::Standard => message.payload(),
        WebhookFormat::Slack => slack(message).to_string(),
        WebhookFormat::Mattermost => mattermost(message).to_string(),
        WebhookFormat::Teams => teams(message).to_string(),
        WebhookFormat::Matrix => matrix(message).to_string(),
    }
}

/// Returns the facts with their shortened texts. Leaves out the bare link, which the subject gets.
fn facts(message: &Message) -> impl Iterator<Item = (&Fact, String)> {
    message
        .facts
        .iter()
        .filter(|fact| !fact.text.is_empty())
        .map(|fact| (fact, shorten(&fact.text, MAX_FACT_CHARS)))
}

fn colour(message: &Message) -> &'static str {
    match message.tone {
        Tone::Good => "#1a7f37",
        Tone::Bad => "#cf222e",
        Tone::Waiting => "#9a6700",
    }
}

/// Slack's rich text has no markup that would need escaping.
fn slack(message: &Message) -> Value {
    let title =
        json!({ "type": "link", "url": message.url, "text": message.subject, "style": { "bold": true } });
    let lines = facts(message).flat_map(|(fact, text)| {
        let value = match &fact.url {
            Some(url) => json!({ "type": "link", "url": url, "text": text }),
            None => json!({ "type": "text", "text": text }),
        };
        [json!({ "type": "text", "text": format!("\n{}: ", fact.name) }), value]
    });
    let section =
        json!({ "type": "rich_text_section", "elements": Vec::from_iter([title].into_iter().chain(lines)) });
    json!({
        "text": escape_for_chat(&message.subject),
        "blocks": [{ "type": "rich_text", "elements": [section] }],
        "unfurl_links": false,
    })
}

fn mattermost(message: &Message) -> Value {
    let fields = facts(message).map(|(fact, text)| {
        let text = escape_markdown(&text);
        let value = fact.url.as_ref().map(|url| format!("[{text}]({url})")).unwrap_or(text);
        json!({ "title": fact.name, "short": value.len() < 40, "value": value })
    });
    // With a link, the title is plain text.
    let subject = message.subject.replace('@', "@\u{200b}").replace('<', "<\u{200b}");
    json!({ "attachments": [{
        "fallback": subject,
        "color": colour(message),
        "title": subject,
        "title_link": message.url,
        "fields": Vec::from_iter(fields),
    }] })
}

/// Mattermost finds `@name` and Slack's `<!channel>` before it reads the Markdown, so a zero-width space breaks them.
fn escape_markdown(text: &str) -> String {
    let escaped = text.chars().flat_map(|c| {
        [c.is_ascii_punctuation().then_some('\\'), Some(c), matches!(c, '@' | '<').then_some('\u{200b}')]
    });
    escaped.flatten().collect()
}

/// Builds an Adaptive Card. Unlike a `TextBlock`, a `TextRun` is not read as Markdown.
fn teams(message: &Message) -> Value {
    let open = |url: &str| json!({ "type": "Action.OpenUrl", "title": "Open in Troupe", "url": url });
    let colour = match message.tone {
        Tone::Good => "Good",
        Tone::Bad => "Attention",
        Tone::Waiting => "Warning",
    };
    let title = json!({ "type": "TextRun", "text": message.subject, "weight": "Bolder", "color": colour });
    let lines = facts(message).map(|(fact, text)| {
        let mut value = json!({ "type": "TextRun", "text": text });
        if let Some(url) = &fact.url {
            value["selectAction"] = open(url);
        }
        let name = json!({ "type": "TextRun", "text": format!("{}: ", fact.name), "weight": "Bolder" });
        json!({ "type": "RichTextBlock", "spacing": "None", "inlines": [name, value] })
    });
    let body =
        Vec::from_iter([json!({ "type": "RichTextBlock", "inlines": [title] })].into_iter().chain(lines));
    let card =
        json!({ "type": "AdaptiveCard", "version": "1.2", "body": body, "actions": [open(&message.url)] });
    json!({
        "type": "message",
        "attachments": [{ "contentType": "application/vnd.microsoft.card.adaptive", "contentUrl": null, "content": card }],
    })
}

/// An empty `m.mentions` keeps clients from looking for names in the text.
fn matrix(message: &Message) -> Value {
    let link = |url: &str, text: &str| format!("<a href=\"{}\">{}</a>", escape_html(url), escape_html(text));
    let mut html = format!("<b>{}</b>", link(&message.url, &message.subject));
    for (fact, text) in facts(message) {
        let value = fact.url.as_ref().map_or_else(|| escape_html(&text), |url| link(url, &text));
        html.extend(["<br>", fact.name, ": ", &value]);
    }
    json!({
        "msgtype": "m.notice",
        "body": message.text(),
        "format": "org.matrix.custom.html",
        "formatted_body": html,
        "m.mentions": {},
    })
}

fn escape_html(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}
