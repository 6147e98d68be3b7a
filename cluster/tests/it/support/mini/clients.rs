//! The clients of a [`Mini`] cluster: commits, calls, fresh reads and operators' requests.

use std::sync::Arc;

use quorate_cluster::replica::Input;
use quorate_cluster::{
    AdminAnswer, AdminRequest, CallError, CallRequest, CallResult, Clock, Freshness,
};
use quorate_engine::{
    Access, CommitOptions, CommitPath, Index, Isolation, Outcome, Submission, Transaction,
    TransactionId,
};
use quorate_schema::Value;

use super::{Mini, MiniNode};

impl Mini {
    /// Sends an operator's request to a node; returns the token of the answer.
    pub fn operate(&mut self, node: usize, request: AdminRequest) -> u64 {
        self.nodes[node].next_token += 1;
        let token = self.nodes[node].next_token;
        let (id, low_water) = self.nodes[node].path.next_id();
        let random = token + 1_000;
        self.step(node, Input::Admin { token, request, id, low_water, random });
        token
    }

    /// An operator asks a node and waits for the answer.
    pub fn operate_now(&mut self, node: usize, request: AdminRequest) -> AdminAnswer {
        let token = self.operate(node, request);
        self.run_until("an answer", |mini| mini.nodes[node].answers.contains_key(&token));
        self.nodes[node].answers[&token].clone()
    }

    /// Submits a transaction that writes a fact.
    pub fn submit(&mut self, node: usize, name: &str) -> TransactionId {
        self.submit_with(node, name, CommitOptions::default())
    }

    pub fn submit_with(
        &mut self,
        node: usize,
        name: &str,
        options: CommitOptions,
    ) -> TransactionId {
        let submission = self.prepare(node, name);
        let id = submission.id;
        self.step(node, Input::Submit((&submission).into(), options));
        id
    }

    /// Asks `node` for the outcome of a transaction; returns the question's sequence.
    pub fn ask_outcome(&mut self, node: usize, wanted: TransactionId, limit_ms: u64) -> u64 {
        let (id, _) = self.nodes[node].path.next_id();
        self.step(node, Input::Outcome { id, wanted, limit_ms });
        id.sequence
    }

    /// Calls a procedure at `node`.
    pub fn call(&mut self, node: usize, name: &str, args: &[u8]) -> TransactionId {
        let (id, low_water) = self.nodes[node].path.next_id();
        let (name, args) = (name.to_owned(), args.to_vec());
        let request = Arc::new(CallRequest { low_water, run_limit_ms: 1_000, name, args });
        self.step(node, Input::Call { id, request, limit_ms: None });
        id
    }

    /// Runs until a call has its result.
    pub fn called(&mut self, node: usize, id: TransactionId) -> Result<CallResult, CallError> {
        self.run_until("a call", |mini| mini.nodes[node].called.contains_key(&id));
        self.nodes[node].called[&id].clone()
    }

    /// Runs the oldest batch that waits at `node`, if one does.
    pub fn run_batch(&mut self, node: usize) -> bool {
        let this = &mut self.nodes[node];
        let Some(batch) = this.batches.pop_front() else { return false };
        let clock = Clock { unix_ms: this.clock_ms, elapsed: &|| std::time::Duration::ZERO };
        let ran = this.procedures.run(&this.database.applier(), &batch, clock);
        self.step(node, Input::Ran(ran));
        true
    }

    /// Asks for the outcome of a transaction, and runs until it is known.
    pub fn outcome(&mut self, node: usize, wanted: TransactionId) -> Outcome {
        let question = self.ask_outcome(node, wanted, 10_000);
        self.run_until("the outcome", |mini| mini.nodes[node].outcomes.contains_key(&question));
        self.nodes[node].outcomes[&question].clone().unwrap()
    }

    /// The submission of a transaction that writes a fact.
    pub fn prepare(&mut self, node: usize, name: &str) -> Submission {
        self.prepare_all(node, &[name])
    }

    /// The submission of a transaction that writes all of these.
    pub fn prepare_all(&mut self, node: usize, names: &[&str]) -> Submission {
        self.prepare_with(node, |tx| {
            for name in names {
                tx.insert_values("Fact", &[("name", Value::Text((*name).into()))]).unwrap();
            }
        })
    }

    /// The submission of a transaction with this body.
    pub fn prepare_with(&mut self, node: usize, body: impl FnOnce(&Transaction<'_>)) -> Submission {
        let MiniNode { connection, path, .. } = &mut self.nodes[node];
        let tx = connection.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
        body(&tx);
        let _ = tx.commit();
        path.take().unwrap()
    }

    /// Commits a fact, and runs until it is acknowledged.
    pub fn commit(&mut self, node: usize, name: &str) -> Index {
        self.commit_all(node, &[name])
    }

    /// Commits several in one transaction.
    pub fn commit_all(&mut self, node: usize, names: &[&str]) -> Index {
        let submission = self.prepare_all(node, names);
        let id = submission.id;
        self.step(node, Input::Submit((&submission).into(), CommitOptions::default()));
        self.run_until("a commit", |mini| mini.nodes[node].completed.contains_key(&id));
        self.nodes[node].completed[&id].clone().unwrap().index
    }

    /// Starts a fresh read; returns its token.
    pub fn ask(&mut self, node: usize, freshness: Freshness, limit_ms: u64) -> u64 {
        self.nodes[node].next_token += 1;
        let token = self.nodes[node].next_token;
        self.step(node, Input::Fresh { token, freshness, limit_ms });
        token
    }
}
