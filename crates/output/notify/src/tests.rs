//! Sends messages to receivers on 127.0.0.1.

use domain::{EventKind, Outcome, RunId, Timestamp};
use fixtures::{MailServer, Result, WebhookServer};
use serde_json::Value;
use tempfile::NamedTempFile;

use super::*;

const TITLE: &str = "<!channel> @all [a](b)\r\n.\r\nGrüße";
const LINK: &str = "https://ci.example.com/runs/00000000000000000000000007";

fn file(text: &str) -> Result<NamedTempFile> {
    let file = NamedTempFile::new()?;
    std::fs::write(file.path(), text)?;
    Ok(file)
}

fn settings(mail: Option<MailSettings>) -> Result<Settings> {
    Ok(Settings {
        base_url: "https://ci.example.com".to_owned(),
        http_port: None,
        own_url: String::new(),
        vault: Vault::read(file(&"ab".repeat(32))?.path())?,
        mailer: mail.as_ref().map(Mailer::new).transpose()?.into(),
        timeout: Duration::from_secs(60),
    })
}

fn mail_at(url: &str) -> MailSettings {
    MailSettings { url: url.to_owned(), from: "CI <ci@example.com>".to_owned(), ..MailSettings::default() }
}

/// Sends the message about a failed run. Returns the failure, if there is one.
async fn send(
    settings: &Settings,
    target: &NotificationTarget,
    reached: &mut DeliveredAddresses,
) -> Result<Option<Failure>> {
    let run = Notification {
        waiting_jobs: Vec::new().into(),
        at: Timestamp(1_500),
        outcome: Outcome::Failed,
        outdated: false,
        repo: "team/app".parse()?,
        number: 12,
        workflow: "ci\r\nBcc: x@example.com".to_owned(),
        path: "ci.yml".to_owned(),
        title: TITLE.to_owned(),
        event: EventKind::Push,
        git_ref: "refs/heads/main".to_owned(),
        commit: "c".repeat(40),
        sender: "ada".to_owned(),
        error: None,
        failed_jobs: vec![(2, "test".to_owned())],
        failed_test: Some("sums <b>*all*</b>".to_owned()).into(),
    };
    let id = NotificationId { rule: "a.b".into(), index: 3, run: RunId(7), is_early: false.into() };
    Ok(settings.send(&id, &run, &crate::RunDetails::default(), target, reached).await.err())
}

/// The vector that the libraries of Standard Webhooks test with.
#[test]
fn signature_matches_the_published_vector() -> Result {
    let key = webhook::parse_signing_key("MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw")?;
    let found =
        webhook::signature(key, "msg_p5jXN8AQM9LWM0D4loKWxJek", "1614265330", r#"{"test": 2432232314}"#);
    assert_eq!(found, "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=");
    Ok(())
}

#[tokio::test]
async fn webhook_is_signed_and_the_same_for_each_try() -> Result {
    let server = WebhookServer::start(&[404, 307, 429, 410].map(Some))?;
    let settings = settings(None)?;
    let secret = new_secret();
    let target = settings.webhook_target(
        "a.b",
        &format!(" {}\n", server.url()),
        &format!("{secret}\r\n"),
        domain::WebhookFormat::Standard,
    )?;
    assert!(!format!("{target:?}").contains("t0ken"));
    for (body_text, wait) in
        [("404: about /hooks/***", Some(0)), ("not followed", Some(0)), ("429", Some(3000)), ("410", None)]
    {
        let failure = send(&settings, &target, &mut DeliveredAddresses::new()).await?.ok_or(body_text)?;
        assert!(failure.why.contains(body_text), "{failure}");
        assert_eq!(failure.retry_after, wait.map(Duration::from_secs));
    }
    assert_eq!(send(&settings, &target, &mut DeliveredAddresses::new()).await?, None);
    let all = server.received(5)?;
    for one in &all {
        assert_eq!((&one.id, &one.body, one.id.contains('.')), (&all[0].id, &all[0].body, false));
        assert_eq!(
            one.signature,
            webhook::signature(webhook::parse_signing_key(&secret)?, &one.id, &one.timestamp, &one.body)
        );
    }
    let body: Value = serde_json::from_str(&all[0].body)?;
    let found = [&body["type"], &body["timestamp"], &body["data"]["url"], &body["data"]["title"]];
    assert_eq!(found, ["run.failed", "1970-01-01T00:00:01.500Z", LINK, TITLE]);
    let text = body["text"].as_str().ok_or("no text")?;
    assert!(text.contains(LINK) && ["<", "@all", "]("].iter().all(|markup| !text.contains(markup)), "{text}");
    settings.send_test("a.b", &target).await?;
    assert!(server.received(6)?[5].body.contains("rule.test"));
    assert!(
        settings.send_test("other", &target).await.is_err_and(|failure| failure.why.contains("cannot open"))
    );
    Ok(())
}

#[tokio::test]
async fn silent_receivers_time_out() -> Result {
    let silent = std::net::TcpListener::bind("127.0.0.1:0")?;
    let address = silent.local_addr()?;
    let mut settings = settings(Some(mail_at(&format!("smtp://{address}"))))?;
    settings.timeout = Duration::from_millis(50);
    let webhook = settings.webhook_target(
        "r",
        &format!("http://{address}"),
        &new_secret(),
        domain::WebhookFormat::Standard,
    )?;
    for target in [webhook, settings.mail_target(&["a@example.com".to_owned()])?] {
        let failure = settings.send_test("r", &target).await.err().ok_or("sent")?;
        assert!(failure.why.contains("did not answer in time") && failure.retry_after.is_some(), "{failure}");
    }
    Ok(())
}

#[tokio::test]
async fn mail_reaches_each_good_address_once() -> Result {
    let server = MailServer::start()?;
    let password = file("\u{feff}pass word\r\n")?;
    let user = "ci".to_owned();
    let password_file = password.path().to_owned();
    let settings = settings(Some(MailSettings { user, password_file, ..mail_at(&server.url()) }))?;
    let all = ["busy@example.com", "unknown@example.com", " Zoë <zoe@example.com>"].map(str::to_owned);
    let mut reached = DeliveredAddresses::new();
    for (to, is_retried) in [(&all[1..2], true), (&all[..], true), (&all[1..], false)] {
        let failure = send(&settings, &settings.mail_target(to)?, &mut reached).await?.ok_or("sent")?;
        assert!(failure.why.contains("unknown@example.com: permanent error (550)"), "{failure}");
        assert_eq!(failure.retry_after.is_some(), is_retried, "{to:?}");
    }
    let [mail] = &server.received(1)?[..] else { return Err("more than one mail".into()) };
    assert_eq!([&mail.login, &mail.to.join(",")], ["ci:pass word", "zoe@example.com"]);
    let subject = "\nSubject: team/app#12: ci Bcc: x@example.com failed on main\n";
    for part in [subject, "\nMessage-ID: <msg_", LINK, "/jobs/00000000000000000000000007.2", "rule a.b."] {
        assert!(mail.text.contains(part), "{part} in {}", mail.text);
    }
    Ok(())
}

#[tokio::test]
async fn mail_is_not_sent_unencrypted_unless_the_url_says_so() -> Result {
    let server = MailServer::start()?;
    let url = server.url().replace("?tls=none", "");
    for url in [url.replace("smtp:", "smtps:"), url] {
        let settings = settings(Some(mail_at(&url)))?;
        assert!(
            settings.send_test("r", &settings.mail_target(&["a@example.com".to_owned()])?).await.is_err()
        );
    }
    assert!(server.received(0)?.is_empty());
    Ok(())
}

#[test]
fn wrong_settings_and_targets_name_their_cause() -> Result {
    let plain = settings(None)?;
    let password = file("hunter2")?;
    let mailer = |settings| Mailer::new(&settings).err();
    let login =
        |url, password_file| mailer(MailSettings { user: "u".to_owned(), password_file, ..mail_at(url) });
    for (error, cause) in [
        (mailer(mail_at("mail.example.com:587")), "mail.url: expected smtps://"),
        (mailer(mail_at("smtp://h?tls=maybe")), "mail.url: expected"),
        (mailer(mail_at("smtp://")), "mail.url: expected"),
        (mailer(mail_at("smtp://h:465")), "needs smtps://"),
        (mailer(mail_at("smtps://u:hunter2@h")), "mail.password_file"),
        (mailer(MailSettings { from: String::new(), ..mail_at("smtp://h") }), "mail.from"),
        (login("smtp://h", "".into()), "or neither"),
        (login("smtp://h", password.path().join("missing")), "failed to read"),
        (login("smtp://h?tls=none", password.path().into()), "unencrypted"),
        (plain.mail_target(&["a@example.com".to_owned()]).err(), "set mail.url"),
        (plain.mail_target(&["a@example.com, b@example.com".to_owned()]).err(), "one address"),
        (
            plain
                .webhook_target("r", "example.com/hunter2", &new_secret(), domain::WebhookFormat::Standard)
                .err(),
            "expected https://",
        ),
        (
            plain
                .webhook_target("r", "https://example.com", "hunter2", domain::WebhookFormat::Standard)
                .err(),
            "expected whsec_",
        ),
    ] {
        let error = error.ok_or(cause)?.to_string();
        assert!(error.contains(cause) && !error.contains("hunter2"), "{error}");
    }
    Ok(())
}

#[tokio::test]
async fn chat_services_get_their_own_formats_and_users_text_stays_text() -> Result {
    use domain::WebhookFormat::{Matrix, Mattermost, Slack, Teams};
    let server = WebhookServer::start(&[])?;
    let settings = settings(None)?;
    let room = format!("{}/rooms/!r:h/send/m.room.message", server.url());
    assert!(settings.webhook_target("a.b", &room, &new_secret(), Matrix).is_err(), "it has no token");
    let cases = [
        (Slack, "/blocks/0/elements/0/elements/10/text", "sums <b>*all*</b>"),
        (Mattermost, "/attachments/0/fields/4/value", "sums \\<\u{200b}b\\>\\*all\\*\\<\u{200b}\\/b\\>"),
        (Teams, "/attachments/0/content/body/5/inlines/1/text", "sums <b>*all*</b>"),
        (Matrix, "/formatted_body", "Failed test: sums &lt;b&gt;*all*&lt;/b&gt;<br>Failed job: <a href="),
    ];
    for (count, (format, place, text)) in (1..).zip(cases) {
        let target =
            settings.webhook_target("a.b", &format!("{room}?access_token=t0ken"), &new_secret(), format)?;
        assert_eq!(send(&settings, &target, &mut DeliveredAddresses::new()).await?, None);
        let got = server.received(count)?.pop().ok_or("no webhook")?;
        let body: serde_json::Value = serde_json::from_str(&got.body)?;
        assert!(
            body.pointer(place).and_then(|found| found.as_str()).is_some_and(|found| found.contains(text)),
            "{body}"
        );
        let matrix_head = format!("/m.room.message/{} Bearer t0ken", got.id);
        assert_eq!(
            got.head.starts_with("PUT ") && got.head.ends_with(&matrix_head),
            format == Matrix,
            "{}",
            got.head
        );
    }
    Ok(())
}

#[test]
fn credentials_go_over_https_unless_the_url_is_local_or_that_of_a_proxy() {
    for (base_url, http_port, expected) in [
        ("http://10.0.0.1:7070", Some(7070), "https://10.0.0.1:7070"),
        ("http://[fd00::1]:8080/ci", Some(7070), "https://[fd00::1]:8080/ci"),
        ("http://ci", Some(80), "https://ci:80"),
        ("http://ci", Some(7070), "http://ci"),
        ("http://proxy:7070", None, "http://proxy:7070"),
        ("http://127.0.0.1:7070", Some(7070), "http://127.0.0.1:7070"),
        ("https://ci", Some(7070), "https://ci"),
    ] {
        let settings = Settings { base_url: base_url.to_owned(), http_port, ..Settings::default() };
        assert_eq!(settings.encrypted_url(), expected);
    }
}
