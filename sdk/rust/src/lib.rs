//! Client for NovaCron's HTTP API. Its methods and types are generated from the API's OpenAPI
//! document.

use std::error::Error as StdError;
use std::fmt;
use std::time::{Duration, Instant};

use reqwest::header::{AUTHORIZATION, HeaderMap, HeaderValue};

pub use generated::*;
use types::{Operation, OperationState, Problem};

#[allow(clippy::all, unused)]
mod generated {
    include!(concat!(env!("OUT_DIR"), "/generated.rs"));
}

const SILENCE_MAX: Duration = Duration::from_secs(60);
const POLL_EVERY: Duration = Duration::from_millis(500);
const OUTAGE_MAX: Duration = Duration::from_secs(60);
const TRANSIENT_STATUSES: [u16; 4] = [429, 502, 503, 504];

/// Why [`Client::wait`] has no result.
#[derive(Debug)]
pub enum WaitError {
    /// The operation failed, as its `failure` says, or was cancelled.
    Ended(Box<Operation>),
    /// The operation could not be read, and may still run.
    Request(Box<Error<Problem>>),
}

impl fmt::Display for WaitError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Request(error) => error.fmt(f),
            Self::Ended(operation) => match &operation.failure {
                Some(why) => write!(f, "{}: {}. {}", why.code, why.detail, why.remedy),
                None => write!(f, "{}: {}", operation.state, operation.workflow_id),
            },
        }
    }
}

impl StdError for WaitError {}

fn is_transient(error: &Error<Problem>) -> bool {
    match error {
        // A proxy's error page is no `Problem`, and its status is lost.
        Error::InvalidResponsePayload(..) | Error::ResponseBodyError(_) => true,
        _ => error.status().is_none_or(|status| TRANSIENT_STATUSES.contains(&status.as_u16())),
    }
}

impl Client {
    /// Returns a client that sends `token` with every request.
    pub fn connect(url: &str, token: &str) -> Result<Self, Box<dyn StdError + Send + Sync>> {
        let mut bearer = HeaderValue::try_from(format!("Bearer {token}"))?;
        bearer.set_sensitive(true);
        let http = reqwest::Client::builder()
            .default_headers(HeaderMap::from_iter([(AUTHORIZATION, bearer)]))
            .redirect(reqwest::redirect::Policy::none())
            .read_timeout(SILENCE_MAX)
            .build()?;
        Ok(Self::new_with_client(url.trim_end_matches('/'), http))
    }

    /// Waits until an operation has succeeded. It outlasts a minute without the server. Dropping
    /// the future ends the wait, not the operation.
    pub async fn wait(
        &self,
        mut operation: Operation,
        mut on_progress: impl FnMut(&Operation),
    ) -> Result<Operation, WaitError> {
        let mut answered = Instant::now();
        while operation.state == OperationState::Running {
            on_progress(&operation);
            tokio::time::sleep(POLL_EVERY).await;
            match self.get_operation().operation(&operation.id).send().await {
                Ok(now) => (operation, answered) = (now.into_inner(), Instant::now()),
                Err(error) if is_transient(&error) && answered.elapsed() < OUTAGE_MAX => {}
                Err(error) => return Err(WaitError::Request(Box::new(error))),
            }
        }
        match operation.state {
            OperationState::Succeeded => Ok(operation),
            _ => Err(WaitError::Ended(Box::new(operation))),
        }
    }
}
