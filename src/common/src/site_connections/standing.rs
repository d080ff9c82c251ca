//! Asks another site for its [standing](rondo_protocol::standby::standing), without a login.

use std::io;

use bytes::{Bytes, BytesMut};
use rondo_protocol::standby::limits::SITE_ANSWER_BYTES_MAX;
use rondo_protocol::standby::standing::{SiteStanding, standing_query};
use rondo_protocol::topology::Topology;
use rondo_protocol::topology::history::KnownSite;
use rondo_protocol::wire::{Opcode, begin_frame, next_frame};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use crate::limits::{LINK_CONNECT_WITHIN, SITE_ANSWERS_AWAITED, SITE_NODES_ASKED_APART};

/// The standing of `site` for the cluster `own`. `None` if none of its nodes answers in time.
///
/// A node that is cut off from its peers reports an earlier state. So this asks several, and returns the latest answer.
pub async fn ask_site(own: &Topology, KnownSite { cluster_id, addresses }: KnownSite) -> Option<SiteStanding> {
    let (mut asked, began) = (JoinSet::new(), Instant::now());
    for (turn, address) in (0..).zip(addresses) {
        asked.spawn(async move {
            tokio::time::sleep(turn / SITE_ANSWERS_AWAITED as u32 * SITE_NODES_ASKED_APART).await;
            exchange(&address, &standing_query(cluster_id)).await
        });
    }
    let (mut answers, mut until) = (Vec::new(), began + LINK_CONNECT_WITHIN);
    while answers.len() < SITE_ANSWERS_AWAITED
        && let Ok(Some(answer)) = timeout_at(until, asked.join_next()).await
    {
        let standing = match answer {
            Ok(Ok(answer)) => SiteStanding::decode(cluster_id, answer),
            Ok(Err(_)) | Err(_) => None,
        };
        if let Some(standing) = standing {
            answers.push(standing);
            until = until.min(Instant::now() + SITE_NODES_ASKED_APART);
        }
    }
    let progress = |standing: &SiteStanding| standing.progress_of(own.cluster_id);
    answers.into_iter().max_by_key(|it| (it.history.latest().rank(), it.term.rank(), progress(it)))
}

/// Returns the body of the reply.
async fn exchange(address: &str, body: &[u8]) -> io::Result<Bytes> {
    let mut query = Vec::new();
    let frame = begin_frame(&mut query, Opcode::Standby, 1);
    query.extend(body);
    frame.finish(&mut query);
    let mut stream = TcpStream::connect(address).await?;
    stream.write_all(&query).await?;
    let mut received = BytesMut::new();
    loop {
        if let Some(reply) = next_frame(&mut received, SITE_ANSWER_BYTES_MAX).map_err(io::Error::other)? {
            if reply.header.known_opcode().ok() != Some(Opcode::StandbyReply) {
                return Err(io::ErrorKind::Unsupported.into());
            }
            return Ok(reply.body);
        }
        if stream.read_buf(&mut received).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
}
