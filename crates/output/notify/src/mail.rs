//! Sends messages as plain-text mail through an SMTP server.

use std::path::PathBuf;
use std::time::Duration;

use lettre::message::Mailbox;
use lettre::message::header::{ContentType, HeaderName, HeaderValue};
use lettre::transport::smtp::authentication::Credentials;
use lettre::transport::smtp::client::{Certificate, Tls, TlsParameters};
use lettre::transport::smtp::extension::ClientId;
use lettre::transport::smtp::response::Category;
use lettre::{AsyncSmtpTransport, AsyncTransport, Tokio1Executor};
use reqwest::Url;

use crate::message::Message;
use crate::{DeliveredAddresses, Error, Failure, invalid};

const MAX_MAILBOX_BYTES: usize = 320;

type Transport = AsyncSmtpTransport<Tokio1Executor>;

/// The section `[mail]` of the configuration.
#[derive(Debug, Clone, Default)]
pub struct MailSettings {
    /// `smtps://HOST` for TLS, `smtp://HOST` for STARTTLS, or `smtp://HOST?tls=none`. Each may have a port.
    pub url: String,
    /// Empty if the server needs no login.
    pub user: String,
    pub password_file: PathBuf,
    pub from: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Security {
    Tls,
    StartTls,
    None,
}

/// Sends mail using validated [`MailSettings`].
#[derive(Debug, Clone)]
pub struct Mailer {
    host: String,
    port: u16,
    security: Security,
    user: String,
    password_file: PathBuf,
    /// Replaces the file.
    stored_login: Option<Credentials>,
    from: Mailbox,
}

pub(crate) fn parse_mailbox(field: &'static str, text: &str) -> Result<Mailbox, Error> {
    let text = text.trim();
    if text.len() > MAX_MAILBOX_BYTES {
        return Err(invalid(
            field,
            format!("an address of {} bytes, the limit is {MAX_MAILBOX_BYTES}", text.len()),
        ));
    }
    let parsed = text.parse().ok().filter(|_| !text.contains(char::is_control));
    parsed.ok_or_else(|| {
        invalid(field, format!("expected one address, such as ci@example.com; found {text:?}"))
    })
}

impl Mailer {
    /// Checks the settings and the password file. Does not contact the server. Blocking.
    pub fn new(settings: &MailSettings) -> Result<Self, Error> {
        Self::with_password(settings, None)
    }

    /// Like [`Self::new`], with a password that the cluster has stored.
    pub fn with_password(settings: &MailSettings, password: Option<String>) -> Result<Self, Error> {
        let forms = "expected smtps://HOST (TLS), smtp://HOST (STARTTLS) or smtp://HOST?tls=none";
        let bad = || invalid("mail.url", forms);
        let url = Url::parse(settings.url.trim()).map_err(|_| bad())?;
        if !url.username().is_empty() || url.password().is_some() {
            return Err(invalid("mail.url", "it contains a login; use mail.user and mail.password_file"));
        }
        let (security, port) = match (url.scheme(), url.path(), url.query()) {
            ("smtp", _, _) if url.port() == Some(465) => {
                return Err(invalid("mail.url", "port 465 needs smtps://"));
            }
            ("smtps", "" | "/", None) => (Security::Tls, 465),
            ("smtp", "" | "/", None | Some("tls=required")) => (Security::StartTls, 587),
            ("smtp", "" | "/", Some("tls=none")) => (Security::None, 25),
            _ => return Err(bad()),
        };
        let mailer = Self {
            host: url.host_str().ok_or_else(bad)?.trim_matches(['[', ']']).to_owned(),
            port: url.port().unwrap_or(port),
            security,
            user: settings.user.clone(),
            password_file: settings.password_file.clone(),
            stored_login: password
                .filter(|_| !settings.user.is_empty())
                .map(|password| Credentials::new(settings.user.clone(), password)),
            from: parse_mailbox("mail.from", &settings.from)?,
        };
        if mailer.credentials()?.is_some() && security == Security::None && !mailer.is_local() {
            return Err(invalid("mail.url", "tls=none would send the password over the network unencrypted"));
        }
        Ok(mailer)
    }

    fn is_local(&self) -> bool {
        self.host == "localhost" || self.host.parse().is_ok_and(|ip: std::net::IpAddr| ip.is_loopback())
    }

    /// Returns the SMTP login, if one is configured. Reads the password file on every call, so that a
    /// password change needs no restart.
    fn credentials(&self) -> Result<Option<Credentials>, Error> {
        if self.stored_login.is_some() {
            return Ok(self.stored_login.clone());
        }

        let path = &self.password_file;
        match (self.user.is_empty(), path.as_os_str().is_empty()) {
            (true, true) => return Ok(None),
            (false, false) => {}
            _ => {
                return Err(invalid(
                    "mail.user",
                    "set both mail.user and mail.password_file, or neither; `troupe cluster set` takes mail.password",
                ));
            }
        }
        let unread =
            |error| invalid("mail.password_file", format!("failed to read {}: {error}", path.display()));
        let text = std::fs::read_to_string(path).map_err(unread)?;
        match common::text::trim_secret(&text) {
            "" => Err(invalid("mail.password_file", format!("{} is empty", path.display()))),
            password => Ok(Some(Credentials::new(self.user.clone(), password.to_owned()))),
        }
    }

    fn trusting(&self, pem: &str) -> Result<TlsParameters, lettre::transport::smtp::Error> {
        TlsParameters::builder(self.host.clone())
            .add_root_certificate(Certificate::from_pem(pem.as_bytes())?)
            .build()
    }

    /// Builds the SMTP transport. Blocking, because it reads the password file.
    fn transport(&self) -> Result<Transport, Failure> {
        let builder = match self.security {
            Security::Tls => Transport::relay(&self.host),
            Security::StartTls => Transport::starttls_relay(&self.host),
            Security::None => Ok(Transport::builder_dangerous(&self.host)),
        };
        let builder = match (egress::network().private_cas(), &self.security) {
            (Some(pem), Security::Tls) => {
                builder.and_then(|builder| Ok(builder.tls(Tls::Wrapper(self.trusting(&pem)?))))
            }
            (Some(pem), Security::StartTls) => {
                builder.and_then(|builder| Ok(builder.tls(Tls::Required(self.trusting(&pem)?))))
            }
            _ => builder,
        };
        // Use the sender's domain in `EHLO`. The default is 127.0.0.1, which strict servers reject.
        let hello = ClientId::Domain(self.from.email.domain().to_owned());
        let builder = builder.map_err(Failure::temporary)?.port(self.port).hello_name(hello);
        Ok(match self.credentials().map_err(Failure::temporary)? {
            Some(credentials) => builder.credentials(credentials).build(),
            None => builder.build(),
        })
    }

    /// Sends one mail to each address, so that an invalid address does not block the others.
    pub(crate) async fn send(
        &self,
        message: &Message,
        to: &[String],
        reached: &mut DeliveredAddresses,
        timeout: Duration,
    ) -> Result<(), Failure> {
        let mailer = self.clone();
        let transport = tokio::task::spawn_blocking(move || mailer.transport());
        let transport = transport.await.map_err(Failure::temporary)??;
        let failed = |why: String| {
            Failure::temporary(format!("failed to send mail through {}:{}: {why}", self.host, self.port))
        };
        let mut refusals = Vec::new();
        let mut are_permanent = true;
        for address in to {
            if reached.contains(address) {
                continue;
            }
            let sent =
                tokio::time::timeout(timeout, transport.send(self.build_mail(message, address)?)).await;
            match sent.map_err(|_| failed("the server did not answer in time".to_owned()))? {
                Ok(_) => drop(reached.insert(address.clone())),
                Err(error) if is_recipient_error(&error, address) => {
                    are_permanent &= !error.is_transient();
                    refusals.push(format!("{address}: {error}"));
                }
                Err(error) => return Err(failed(error.to_string())),
            }
        }
        if refusals.is_empty() {
            return Ok(());
        }
        // Retry even permanent refusals if no address was reached: the cause may be a setting that can be
        // fixed.
        let retry_after = (!are_permanent || reached.is_empty()).then_some(Duration::ZERO);
        Err(Failure { retry_after, ..failed(refusals.join("; ")) })
    }

    fn build_mail(&self, message: &Message, to: &str) -> Result<lettre::Message, Failure> {
        // This header suppresses out-of-office replies.
        let automatic =
            HeaderValue::new(HeaderName::new_from_ascii_str("Auto-Submitted"), "auto-generated".to_owned());
        lettre::Message::builder()
            .from(self.from.clone())
            .to(parse_mailbox("mail", to).map_err(Failure::temporary)?)
            .subject(&message.subject)
            .date(message.at.into())
            .message_id(Some(format!("<{}@{}>", message.id, self.from.email.domain())))
            .raw_header(automatic)
            .header(ContentType::TEXT_PLAIN)
            .body(format!("{}\n\n{}\n", message.text(), message.footer))
            .map_err(Failure::temporary)
    }
}

/// Returns whether the error affects only this recipient. A connection or login error affects all of them.
fn is_recipient_error(error: &lettre::transport::smtp::Error, address: &str) -> bool {
    match error.status() {
        Some(code) => matches!(code.category, Category::MailSystem | Category::Syntax),
        None => error.is_client() && !address.is_ascii(),
    }
}
