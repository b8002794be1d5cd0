//! Dispatches each command of the log to the folder that implements it.

use millrace_model::messaging::exit::Exit;
use millrace_model::{Command, Fault, Outcome, PayloadRef, Refusal, Tables};

use super::Machine;
use crate::messaging::publish::BatchMode;
use crate::queue::Wanted;

impl Machine<dyn Tables> {
    /// Runs one command. `payloads` point into `body`, the body of its batch.
    pub(crate) fn run(
        &mut self,
        command: Command,
        payloads: &[PayloadRef],
        body: &[u8],
    ) -> Result<Outcome, Fault> {
        if self.needs_moving_topic(&command) {
            return Ok(Outcome::Refused(Refusal::TopicMoving));
        }

        Ok(match command {
            Command::Catalog(command) => return self.run_catalog(*command, payloads, body),
            Command::Adopt(adopt) => return self.adopt(adopt),
            Command::Publish(publish) => return self.publish(&publish, payloads, BatchMode::Each),
            Command::EndTransaction(conclude) => return self.conclude(&conclude, payloads),
            Command::Send(send) => return self.send(&send, payloads, BatchMode::Each),
            Command::Transfer(transfer) => return self.transfer(&transfer, payloads),
            Command::SplitPart(part) => return self.accept_split_part(&part, payloads),
            Command::Confirm(confirm) => return self.confirm(&confirm, &[]),
            Command::ConfirmWithTally(tallied) => {
                return self.confirm(&tallied.confirm, &tallied.tally.values());
            }
            Command::Pull(pull) => return self.pull(&pull, payloads),
            Command::Receive(receive) => return self.receive(&receive, Wanted::Next),
            Command::ReceiveAfter(ranged) => {
                return self.receive(&ranged.receive, Wanted::After(ranged.after));
            }
            Command::ReceiveUntried(untried) => return self.receive(&untried.0, Wanted::Untried),
            Command::Rewind(rewind) => return self.rewind(&rewind),
            Command::RetryNow(retry) => return self.retry_now(retry),
            Command::Settle(settle) => return self.settle(&settle),
            Command::Withhold(withhold) => return Ok(self.withhold(withhold)),
            Command::Purge(purge) => return self.purge(purge),
            Command::Retract(wrong) => {
                return self.delete_entry(wrong.queue, wrong.sequence, Exit::Retracted);
            }
            Command::EraseEvents(erase) => return self.erase_events(&erase),
            Command::EraseMessages(erase) => return self.erase_messages(&erase),
            Command::Redrive(redrive) => return self.redrive(&redrive),
            Command::RedriveStep(step) => return self.redrive_step(step),
            Command::RedriveSelected(redrive) => return self.redrive_selected(&redrive),
            Command::StartRedrive(start) => self.start_redrive(start),
            Command::StopRedrive(stop) => self.stop_redrive(stop),
            Command::RedriveParked(redrive) => return self.redrive_parked(&redrive, payloads),
            Command::Discard(discard) => return self.discard(discard),
            Command::Import(import) => return self.import(&import, payloads),
            Command::Close(close) => self.close(close),
            Command::Idempotent(keyed) => return self.run_idempotent(keyed, payloads, body),
            Command::WithRemoteQueues(within) => {
                return self.run_with_vacancies(within, payloads, body);
            }
            Command::SyncTime(sync) => self.sync_time(sync),
            Command::Tick => return self.tick(),
            Command::Deliver(deliver) => return self.apply_deliveries(deliver, payloads),
            Command::Delivered(delivered) => return self.drop_delivered(&delivered),
            Command::TakeOver(take_over) => return self.take_over(take_over, payloads),
            Command::TopicMovePart(part) => return self.apply_topic_move(part, payloads),
            Command::GiveWay { bytes } => return self.free_disk_space(None, bytes),
            Command::TopicGivesWay { topic, bytes } => {
                return self.free_disk_space(Some(topic), bytes);
            }
            Command::DropHistory => Outcome::Purged(self.histories.give_way(&mut self.tables)?),
            Command::Advance(advance) => return self.advance(&advance, payloads),
            Command::Replay(replay) => return self.replay(&replay),
            Command::SetState(set) => return self.set_state(&set),
            Command::StageState(stage) => return self.stage_state(&stage),
            Command::Migrate(migrate) => return self.migrate(&migrate),
            Command::StartRedo(start) => return self.start_redo(start),
            Command::StopRedo(stop) => self.stop_redo(stop),
            Command::CorrectEvents(command) => return self.correct_events(&command, payloads),
            Command::Redo(redo) => return self.redo(&redo, payloads),
        })
    }
}
