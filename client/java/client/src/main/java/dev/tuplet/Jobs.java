package dev.tuplet;

import dev.tuplet.v1.ChangeJobsRequest;
import dev.tuplet.v1.ClaimRelease;
import dev.tuplet.v1.JobOutcome;
import dev.tuplet.v1.JobRetry;
import dev.tuplet.v1.ReadRequest;
import dev.tuplet.v1.SearchHistoryRequest;
import dev.tuplet.v1.SearchHistoryResponse;
import dev.tuplet.v1.SettleRequest;
import dev.tuplet.v1.Settlement;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;

/** Retries the jobs of a space, and finds finished ones. */
public final class Jobs {
  /** How a job has ended. FAILED: {@code onDead} has ended it after errors or its deadline. */
  public enum Outcome {
    COMPLETED,
    TAKEN,
    FAILED,
    CANCELLED,
    DEAD,
    DELETED,
    EXPIRED;

    /** Null if the message has no outcome. */
    static Outcome decode(JobOutcome outcome) {
      if (outcome == JobOutcome.JOB_OUTCOME_UNSPECIFIED) return null;
      return valueOf(outcome.name().replace("JOB_OUTCOME_", ""));
    }
  }

  /** A job in the history. The reason says why it has failed, or was cancelled or deleted. */
  public record Finished<T>(T tuple, long id, Outcome outcome, String reason, Instant endedAt) {
    /** Returns the tuple. Throws {@code FIELD_MISMATCH} if it does not fit its record. */
    @Override
    public T tuple() {
      return Misfit.use(tuple);
    }
  }

  private final Space space;

  Jobs(Space space) {
    this.space = space;
  }

  /**
   * Retries matches that are dead or awaiting a retry, or only those in these states. Returns their
   * number. With {@code WAITING}, jobs run again, so a new handler can wait for something else.
   */
  public long redrive(Template<?> template, State... states) {
    var request = ChangeJobsRequest.newBuilder().addAllStates(Space.encode(states));
    return change(template, request.setRetry(JobRetry.getDefaultInstance()));
  }

  /** Retries the job with this id, if it has failed. Returns 1 if it did, or else 0. */
  public long redrive(long id) {
    if (id < 1) throw new IllegalArgumentException("an id must be at least 1, got " + id);
    var read = ReadRequest.newBuilder().setTemplate(Template.of(Tuple.class).encoded);
    read.setTupleId(id).setFailed(true).addAllStates(Space.encode(State.DEAD, State.DELAYED));
    var found = space.call(read).getRead().getFoundList();
    if (found.isEmpty()) return 0;
    var release = Settlement.newBuilder().setRelease(ClaimRelease.getDefaultInstance());
    release.setClaim(Claim.versionOf(found.get(0)));
    try {
      space.call(SettleRequest.newBuilder().setSettlement(release));
      return 1;
    } catch (TupletException error) {
      if (TupletException.has(error, "CLAIM_LOST")) return 0;
      throw error;
    }
  }

  /**
   * Returns up to {@code limit} matches that have ended with these outcomes, the newest first.
   * Default: all outcomes. Fails with {@code NO_HISTORY} unless the space keeps finished jobs.
   */
  public <T extends Record> List<Finished<T>> history(
      Template<T> template, int limit, Outcome... outcomes) {
    Scopes.checkSpaceCall(space);
    space.names().check(template.named);
    var request = SearchHistoryRequest.newBuilder().setSpace(space.name());
    for (var outcome : outcomes) request.addOutcomes(JobOutcome.valueOf("JOB_OUTCOME_" + outcome));
    // A take enters the history with its receipt.
    space.sender.receipts.confirmed().join();
    var jobs = new ArrayList<Finished<T>>();
    var page = SearchHistoryResponse.getDefaultInstance();
    while (jobs.size() < limit) {
      request.setTemplate(template.unsorted()).setLimit(Math.min(1_000, limit - jobs.size()));
      page = space.sender.unary("JobService/SearchHistory", request.build(), page);
      for (var job : page.getJobsList()) {
        var tuple = Misfit.decode(template, job.getStored().getTuple());
        var outcome = Outcome.decode(job.getOutcome());
        var at = Values.instant(job.getEndedAt());
        jobs.add(new Finished<>(tuple, job.getStored().getTupleId(), outcome, job.getReason(), at));
      }
      if (page.getNextPageToken().isEmpty()) break;
      request.setPageToken(page.getNextPageToken());
    }
    return jobs;
  }

  /** Can change millions of jobs, so it has the longest timeout, and can fail halfway. */
  long change(Template<?> template, ChangeJobsRequest.Builder request) {
    Scopes.checkSpaceCall(space);
    space.names().check(template.named);
    request.setTemplate(template.encoded).setRequestId(Space.newId().getRequestId());
    BorrowedTags.check(space, request);
    var sent = space.send(request, Duration.ZERO, Sender.TIMEOUT_MAX);
    try {
      return Sender.join(sent).getChangeJobs().getCount();
    } catch (TupletException error) {
      throw error.as(error.reason(), error.definite() && !error.retryable());
    }
  }
}
