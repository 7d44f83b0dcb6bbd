//! Replies: JSON with Go's trailing newline, errors as `{"message": …}`, streams of JSON objects.

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};
use http::{HeaderValue, StatusCode, header};
use serde::Serialize;
use shoal_api_backend::{BoxStream, Class, Error};
use shoal_api_types::message::{ErrorResponse, JsonMessage};

/// A backend's error on its way to the client.
#[derive(Debug)]
pub(crate) struct Failure(pub Error);

pub(crate) type Answer = Result<Response, Failure>;

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self(error)
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        error(status_of(self.0.class), &self.0.message)
    }
}

pub(crate) fn status_of(class: Class) -> StatusCode {
    match class {
        Class::InvalidParameter => StatusCode::BAD_REQUEST,
        Class::Unauthorized => StatusCode::UNAUTHORIZED,
        Class::Forbidden => StatusCode::FORBIDDEN,
        Class::NotFound => StatusCode::NOT_FOUND,
        Class::Conflict => StatusCode::CONFLICT,
        Class::NotModified => StatusCode::NOT_MODIFIED,
        Class::System => StatusCode::INTERNAL_SERVER_ERROR,
        Class::NotImplemented => StatusCode::NOT_IMPLEMENTED,
        Class::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
    }
}

/// The class that another daemon's refusal had.
pub(crate) fn class_of(status: StatusCode) -> Class {
    match status {
        StatusCode::BAD_REQUEST => Class::InvalidParameter,
        StatusCode::UNAUTHORIZED => Class::Unauthorized,
        StatusCode::FORBIDDEN => Class::Forbidden,
        StatusCode::NOT_FOUND => Class::NotFound,
        StatusCode::CONFLICT => Class::Conflict,
        StatusCode::NOT_IMPLEMENTED => Class::NotImplemented,
        StatusCode::SERVICE_UNAVAILABLE => Class::Unavailable,
        _ => Class::System,
    }
}

/// `{"message": …}` with a status; 304 has no body.
pub(crate) fn error(status: StatusCode, message: &str) -> Response {
    if status == StatusCode::NOT_MODIFIED {
        return status.into_response();
    }
    json_with(
        status,
        &ErrorResponse {
            message: message.to_owned(),
        },
    )
}

pub(crate) fn page_not_found() -> Response {
    error(StatusCode::NOT_FOUND, "page not found")
}

pub(crate) fn json<T: Serialize + ?Sized>(value: &T) -> Response {
    json_with(StatusCode::OK, value)
}

pub(crate) fn json_with<T: Serialize + ?Sized>(status: StatusCode, value: &T) -> Response {
    encoded(status, text(value).map(|text| ended(text.into())))
}

/// For the one answer that Docker writes with `<`, `>` and `&` escaped.
pub(crate) fn json_escaped<T: Serialize + ?Sized>(value: &T) -> Response {
    encoded(StatusCode::OK, line(value))
}

fn encoded(status: StatusCode, text: Result<Bytes, serde_json::Error>) -> Response {
    match text {
        Ok(bytes) => typed(status, "application/json", Body::from(bytes)),
        Err(reason) => {
            tracing::error!(%reason, "could not encode a response");
            typed(
                StatusCode::INTERNAL_SERVER_ERROR,
                "application/json",
                Body::from("{\"message\":\"could not encode the reply\"}\n"),
            )
        }
    }
}

pub(crate) fn typed(status: StatusCode, content_type: &'static str, body: Body) -> Response {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    response
        .headers_mut()
        .insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

pub(crate) fn no_content() -> Response {
    StatusCode::NO_CONTENT.into_response()
}

pub(crate) fn ok() -> Response {
    StatusCode::OK.into_response()
}

/// One JSON object of a stream and a newline. Here Go's default counts: `<`, `>` and `&` are escaped.
pub(crate) fn line<T: Serialize + ?Sized>(value: &T) -> Result<Bytes, serde_json::Error> {
    let mut text = serde_json::to_string(value)?;
    if memchr::memchr3(b'<', b'>', b'&', text.as_bytes()).is_some() {
        text = text
            .replace('<', "\\u003c")
            .replace('>', "\\u003e")
            .replace('&', "\\u0026");
    }
    Ok(ended(separators_escaped(text)))
}

fn ended(mut text: String) -> Bytes {
    text.push('\n');
    Bytes::from(text)
}

/// One JSON object alone, in which people find what they wrote.
pub(crate) fn text<T: Serialize + ?Sized>(value: &T) -> Result<Box<str>, serde_json::Error> {
    let text = serde_json::to_string(value)?;
    Ok(separators_escaped(text).into_boxed_str())
}

/// A list of objects that were written before.
pub(crate) fn array(texts: Result<Vec<&str>, serde_json::Error>) -> Response {
    let joined = texts.map(|texts| {
        let mut all = String::with_capacity(3 + texts.iter().map(|text| text.len() + 1).sum::<usize>());
        all.push('[');
        for (index, text) in texts.iter().enumerate() {
            if index > 0 {
                all.push(',');
            }
            all.push_str(text);
        }
        all.push_str("]\n");
        Bytes::from(all)
    });
    encoded(StatusCode::OK, joined)
}

/// Escapes U+2028 and U+2029, which Go always does. Both begin with a byte that most replies do not have.
fn separators_escaped(text: String) -> String {
    match memchr::memchr(0xe2, text.as_bytes()) {
        Some(_) => text.replace('\u{2028}', "\\u2028").replace('\u{2029}', "\\u2029"),
        None => text,
    }
}

/// A stream of JSON objects whose header goes out at once.
pub(crate) fn json_stream<T: Serialize + 'static>(
    content_type: &'static str,
    items: impl Stream<Item = T> + Send + 'static,
) -> Response {
    let lines = items.map(|item| line(&item).map_err(std::io::Error::other));
    typed(StatusCode::OK, content_type, Body::from_stream(lines))
}

/// Progress lines. An error before the first line is the reply's status, a later one is the last line of a 200.
pub(crate) async fn progress(
    mut messages: BoxStream<Result<JsonMessage, Error>>,
    old_client: bool,
) -> Answer {
    let first = match messages.next().await {
        Some(Err(error)) => return Err(error.into()),
        first => first,
    };
    let lines = stream::iter(first).chain(messages).map(move |message| {
        let mut message = message.unwrap_or_else(|error| JsonMessage::failure(error.message));
        if old_client {
            if let (Some(detail), true) = (&message.error_detail, message.error.is_empty()) {
                message.error = detail.message.clone();
            }
            if let (Some(detail), true) = (&message.progress_detail, message.progress.is_empty()) {
                message.progress = detail.bar();
            }
        }
        message
    });
    Ok(json_stream("application/json", lines))
}

/// Bytes as they come; an error breaks the connection, which is the only way left to say so.
pub(crate) fn bytes(content_type: &'static str, chunks: BoxStream<Result<Bytes, Error>>) -> Response {
    let body = Body::from_stream(chunks.map(|chunk| chunk.map_err(std::io::Error::other)));
    typed(StatusCode::OK, content_type, body)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn html_is_escaped_in_streams_only() {
        assert_eq!(&line("<none>&").unwrap()[..], b"\"\\u003cnone\\u003e\\u0026\"\n");
        assert_eq!(&*text("<none>&\u{2028}").unwrap(), "\"<none>&\\u2028\"");
    }
}
