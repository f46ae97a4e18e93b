// Tests the resource limits of the watch hub and edge cases that random simulations rarely reach. Some tests also disable a
// safety rule to show that the rule is necessary.
using System.Runtime.CompilerServices;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Ranges;
using Firecloud.Protocol.Replicas;
using Firecloud.Protocol.Safety;
using Firecloud.Protocol.Watch;
using Firecloud.Simulator.Mutation;
using Firecloud.Tests.Wire;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol.Watch;

public sealed class WatchHubTests
{
    private static readonly Key Key = new("k");

    [Fact]
    public void Watch_reports_missed_changes_if_only_a_minority_of_members_has_complete_change_logs()
    {
        Assert.True(ReportsGap(Rules.Protocol));
        Assert.False(ReportsGap(new Rules { Watches = new MutantRules.SuppressGapEvent() }));

        static bool ReportsGap(Rules rules)
        {
            var bench = new WatchHubHarness(rules);
            var initialResponse = bench.StartWatch();
            bench.NowMs += 5000;
            // Members 0 and 1 restart one after the other, so no change log contains their last accepted writes.
            bench.RespondWithChanges(0, log: 100, after: 0, ageMs: 10);
            bench.RespondWithChanges(1, log: 101, after: 0, ageMs: 10);
            bench.RespondWithChanges(2, log: 12, after: 0, ageMs: 6000);
            bench.RespondWithChanges(3, log: 13, after: 0, ageMs: 6000);
            var response = bench.SendNext(initialResponse);
            return response is { IsNewChannel: true, Missed: null };
        }
    }

    [Fact]
    public void Watch_reports_an_expiration_once_even_if_its_entry_arrives_after_the_next_value()
    {
        var bench = new WatchHubHarness(Rules.Protocol);
        var started = bench.StartWatch();
        var write = new Change(Key, Version(2));
        bench.RespondWithChanges(1, log: 11, after: 0, ageMs: 5000, write);
        bench.CompleteGet(Key, Version(2), "new");

        bench.RespondWithChanges(0, log: 10, after: 0, ageMs: 5000, write with { ReplacesExpiredValue = true });
        bench.CompleteGet(Key, Version(2), "new");
        bench.RespondWithChanges(
            2,
            log: 12,
            after: 0,
            ageMs: 5000,
            write with
            {
                ReplacesExpiredValue = true,
            },
            new(Key, Version(3))
        );
        bench.CompleteGet(Key, Version(3), "newer");

        var states = bench.SendNext(started)!.States;
        Assert.Equal([(Version(2), 1), (Version(3), 0)], states.Select(state => (state.Version, state.SkippedExpirations)));
    }

    [Fact]
    public void Watchers_of_one_principal_resume_from_old_tokens_in_small_steps()
    {
        var bench = new WatchHubHarness(Rules.Protocol);
        var resume = new WatchRequest([1], 0, 0, bench.StartWatch().Token);
        var changes = Enumerable.Range(0, 4096).Select(i => new Change(new Key($"{i}"), Make.Version(1, 1))).ToArray();
        for (var member = 0; member < 4; member++)
            bench.RespondWithChanges(member, 10 + (ulong)member, after: 0, ageMs: 5000, changes);
        foreach (var principal in Enumerable.Repeat("greedy", 8).Append("other"))
            bench.Hub.OnRequest(resume, new ReplyTarget(principal), bench.NowMs, new Requester(principal, principal, false));

        bench.Hub.Flush(bench.NowMs);
        Assert.Equal(
            ["greedy", "greedy", "greedy", "greedy", "other"],
            bench.Hub.Responses.Select(r => r.ReplyTo.GetAddress<string>())
        );
        bench.Hub.Flush(bench.NowMs);
        Assert.Equal(9, bench.Hub.Responses.Count);
    }

    [Fact]
    public void Waiting_watch_request_does_not_keep_its_own_copy_of_the_prefixes()
    {
        var bench = new WatchHubHarness(Rules.Protocol);
        bench.StartWatch();
        var started = bench.Send(
            new WatchRequest([], 0, 0, null)
            {
                Filter =
                [
                    [1],
                ],
            }
        )!;
        var filter = Wait();
        GC.Collect();
        Assert.False(filter.IsAlive);
        Assert.Null(bench.TakeResponse());

        [MethodImpl(MethodImplOptions.NoInlining)]
        WeakReference Wait()
        {
            var request = new WatchRequest([], started.Channel, started.UpTo, null)
            {
                Filter =
                [
                    [1],
                ],
            };
            Assert.Null(bench.Send(request));
            return new WeakReference(request.Filter);
        }
    }

    [Fact]
    public void Watch_reports_missed_changes_when_the_change_log_of_every_member_is_incomplete()
    {
        var bench = new WatchHubHarness(Rules.Protocol);
        var initialResponse = bench.StartWatch();
        bench.NowMs += 5000;
        for (var member = 0; member < 4; member++)
            bench.RespondWithChanges(member, 10 + (ulong)member, after: 5000, ageMs: 10_100);
        var response = bench.SendNext(initialResponse);
        Assert.True(response is { IsNewChannel: true, Missed: null });
    }

    [Fact]
    public void Watch_continues_uninterrupted_while_a_quorum_of_members_has_complete_change_logs()
    {
        var bench = new WatchHubHarness(Rules.Protocol);
        var initialResponse = bench.StartWatch();
        foreach (var member in new[] { 3, 2 })
        {
            bench.NowMs += 5000;
            bench.RespondWithChanges(member, 10 + (ulong)member, after: 5000, ageMs: 60_000);
            for (var other = 0; other < 4; other++)
                bench.RespondWithChanges(other, 10 + (ulong)other, after: other >= member ? 5000 : 0, ageMs: 60_000);
        }
        var response = bench.SendNext(initialResponse);
        Assert.NotEqual(true, response?.IsNewChannel);
    }

    [Fact]
    public void WatchHub_reads_only_the_keys_in_the_filter_of_a_watch()
    {
        var bench = new WatchHubHarness(Rules.Protocol);
        var filter = new RangeScope([
            [.. "a:"u8],
            [.. "b:"u8],
        ]).GetWatchFilter([]);
        var encoded = RandomMessages.Codec.Encode(new WatchRequest([], 0, 0, null) { Filter = filter });
        var request = (WatchRequest)RandomMessages.Codec.Decode(encoded);
        Assert.Null(bench.Send(request));
        for (var member = 0; member < 4; member++)
            bench.RespondWithChanges(member, 10 + (ulong)member, after: 0, ageMs: 5000);
        var (started, version) = (bench.TakeResponse()!, Make.Version(1, 1));
        Key[] keys = [new("a:1"), new("b:1"), new("c:1")];
        bench.RespondWithChanges(0, log: 10, after: 0, ageMs: 5000, [.. keys.Select(key => new Change(key, version))]);
        Assert.Equal(keys[..2], bench.Gets);

        bench.CompleteGet(keys[1], version, "v");
        var next = request with { Channel = started.Channel, After = started.UpTo };
        Assert.Equal(keys[1], Assert.Single(bench.Send(next)!.States).Key);
        bench.CompleteGet(keys[0], version, "v");
        Assert.NotEqual(started.Channel, bench.Send(next with { Filter = filter[..1] })!.Channel);
        Assert.Null(bench.Send(next with { Filter = [] })); // A watch without a filter waits for the remaining key.
        Assert.Equal(keys[2..], bench.Gets);
        Assert.IsType<AdminReply>(bench.SendAndTakeRawResponse(request with { Filter = [new byte[2000]] }));
    }

    [Fact]
    public void WatchHub_ignores_reserved_keys_and_rejects_an_oversized_prefix()
    {
        var bench = new WatchHubHarness(Rules.Protocol);
        bench.StartWatch();
        bench.RespondWithChanges(1, log: 11, after: 0, ageMs: 6000, new Change(ReservedKeys.Create("configuration"), Version(1)));
        Assert.Empty(bench.Gets);
        Assert.IsType<Firecloud.Protocol.Messages.AdminReply>(
            bench.SendAndTakeRawResponse(new WatchRequest(new byte[2000], 0, 0, null))
        );
    }

    // Members 0 and 1 may have accepted a write. Member 0 then restarts and loses its change log, and member 1 does not respond.
    // The watch would never see that write, so the watcher must be notified that it may have missed changes.
    [Fact]
    public void Watch_reports_missed_changes_when_the_members_with_complete_change_logs_do_not_form_a_quorum()
    {
        var bench = new WatchHubHarness(Rules.Protocol);
        var initialResponse = bench.StartWatch();
        bench.NowMs += 5000;
        bench.RespondWithChanges(0, log: 100, after: 0, ageMs: 10);
        bench.RespondWithChanges(3, log: 13, after: 0, ageMs: 10_100);
        var response = bench.SendNext(initialResponse);
        bench.NowMs += 500;
        Assert.True((response ?? bench.TakeResponse()) is { IsNewChannel: true, Missed: null });
    }

    [Fact]
    public void Watch_continues_uninterrupted_when_a_single_member_restarts()
    {
        var bench = new WatchHubHarness(Rules.Protocol);
        var initialResponse = bench.StartWatch();
        bench.NowMs += 5000;
        bench.RespondWithChanges(1, log: 11, after: 0, ageMs: 6000);
        bench.RespondWithChanges(3, log: 13, after: 0, ageMs: 6000);
        bench.RespondWithChanges(0, log: 100, after: 0, ageMs: 10);
        bench.RespondWithChanges(2, log: 12, after: 0, ageMs: 6000, new Change(Key, Version(1)));
        Assert.Equal([Key], bench.Gets);
        bench.CompleteGet(Key, Version(1), "v");
        var response = bench.SendNext(initialResponse)!;
        Assert.False(response.IsNewChannel);
        Assert.Equal("v"u8.ToArray(), Assert.Single(response.States).Value);
    }

    // A write that one member accepted just before a watch started may reach a quorum afterwards. The watcher must not miss that
    // write.
    [Fact]
    public void ChangeLog_returns_recently_accepted_writes_to_a_new_watch()
    {
        var log = new ChangeLog(new Random(1), 0, new ChangeLogLimits());
        log.OnTick(0);
        log.Add(Key, Make.BlindWriteRecord(Version(1), "v"));
        log.OnRequest(new ChangesRequest(1, 1, 0, 0, 1, false));
        var outbox = new ReplicaOutbox(4, 0, 1000);
        log.SendDueResponses(outbox, 1);
        var output = new List<ReplicaMessage>();
        outbox.MoveTo(output);
        Assert.Single(((ChangesResponse)Assert.Single(output).Message).Changes);
    }

    [Fact]
    public void Watch_reports_an_in_flight_write_only_after_the_write_is_visible_to_reads()
    {
        var bench = new WatchHubHarness(Rules.Protocol);
        var initialResponse = bench.StartWatch();
        var next = new WatchRequest([], initialResponse.Channel, initialResponse.UpTo, initialResponse.Token);
        bench.RespondWithChanges(1, log: 11, after: 0, ageMs: 6000, new Change(Key, Version(7)));
        Assert.Null(bench.Send(next));
        // The write of version 7 is still in flight, so the get returns version 3 and the hub reports that version. The resume
        // token must not advance past the log entry for version 7.
        bench.CompleteGet(Key, Version(3), "old");
        var response = bench.TakeResponse()!;
        Assert.Equal(Version(3), Assert.Single(response.States).Version);
        Assert.Equal(0, response.Token!.Positions.Single(p => p.Member == 1).Next);
        bench.NowMs += 1000;
        Assert.Equal([Key], bench.Gets);
        bench.CompleteGet(Key, Version(7), "new");
        response = bench.Send(next with { After = response.UpTo })!;
        Assert.Equal(Version(7), Assert.Single(response.States).Version);
        Assert.Equal(1, response.Token!.Positions.Single(p => p.Member == 1).Next);
    }

    [Fact]
    public void Slow_watcher_is_notified_of_missed_changes_when_the_memory_limit_is_exceeded()
    {
        var bench = new WatchHubHarness(Rules.Protocol, bytes: 10_000);
        var initialResponse = bench.StartWatch();
        for (var i = 0; i < 100; i++)
        {
            var key = new Key($"k{i}");
            bench.RespondWithChanges(1, log: 11, after: i, ageMs: 6000, new Change(key, Version(i + 1)));
            bench.CompleteGet(key, Version(i + 1), new string('x', 1000));
        }
        var response = bench.Send(new WatchRequest([], initialResponse.Channel, initialResponse.UpTo, null));
        Assert.True(response is { IsNewChannel: true, Missed: null });
        // With a resume token, the watcher needs to reread only the keys that changed.
        response = bench.SendNext(initialResponse);
        Assert.Equal(100, response!.Missed!.Count);
    }

    [Fact]
    public void WatchHub_reports_a_missed_change_when_the_new_value_is_too_large_to_buffer()
    {
        var bench = new WatchHubHarness(Rules.Protocol, bytes: 1000);
        var initialResponse = bench.StartWatch();
        Assert.Null(bench.SendNext(initialResponse));
        bench.RespondWithChanges(1, log: 11, after: 0, ageMs: 6000, new Change(Key, Version(1)));
        bench.CompleteGet(Key, Version(1), new string('x', 2000));
        Assert.Equal([Key], (bench.TakeResponse() ?? bench.TakeResponse())!.Missed);
    }

    // A channel counts with the size of its prefix, so one with 512 bytes takes the space of two watches.
    [Theory]
    [InlineData(2048, 512, false)]
    [InlineData(16_384, 4, true)]
    public void WatchHub_limits_the_watched_prefixes_per_client_and_per_principal(int maxWatches, int prefixBytes, bool hasFilter)
    {
        var (bench, prefixes) = (new WatchHubHarness(Rules.Protocol, new WatchLimits(1 << 20) { MaxWatches = maxWatches }), 0);
        Assert.Equal(512, WatchUntilRejected("greedy", "a"));
        Assert.Equal(896 - 512, Enumerable.Range(0, 100).Sum(port => WatchUntilRejected(port, "a")));
        Assert.Equal(64, WatchUntilRejected("other", "b"));
        bench.NowMs += WatchChannels.PrefixIdleTimeoutMs;
        Assert.Empty(bench.Gets);
        bench.Hub.Responses.Clear();
        Assert.Equal(512, WatchUntilRejected("greedy", "a"));

        int WatchUntilRejected(object client, string principal)
        {
            var (taken, from) = (0, new Requester(client, principal, IsTrusted: false));
            while (bench.SendAndTakeRawResponse(CreateRequest(), from) is null)
                taken++;
            return taken;
        }

        WatchRequest CreateRequest()
        {
            var prefix = new byte[prefixBytes];
            BitConverter.TryWriteBytes(prefix, prefixes++);
            return new WatchRequest(prefix, 0, 0, null) { Filter = hasFilter ? [prefix] : [] };
        }
    }

    [Fact]
    public void WatchHub_rereads_a_key_less_often_when_a_write_to_it_never_reaches_a_quorum()
    {
        var bench = new WatchHubHarness(Rules.Protocol);
        bench.StartWatch();
        bench.RespondWithChanges(1, log: 11, after: 0, ageMs: 6000, new Change(Key, Version(7)));
        Assert.True(bench.Hub.IsBusy);
        for (var i = 0; i < 10; i++, bench.NowMs += 500)
            bench.CompleteGet(Key, Version(3), "old");
        Assert.False(bench.Hub.IsBusy);
        Assert.Equal([Key], bench.Gets);
    }

    [Fact]
    public void WatchChannel_enforces_its_memory_limit_even_when_all_changes_are_to_the_same_key()
    {
        var channel = new WatchChannel([], 1);
        for (var i = 1; i <= 1000; i++)
            channel.Publish(new WatchedState(Key, Version(i), true, [], 0), maxBytes: 10_000);
        Assert.Equal((false, true), (channel.CanContinueFrom(1, 900), channel.CanContinueFrom(1, 990)));
    }

    [Fact]
    public void WatchReader_rereads_a_key_when_a_change_event_contradicts_a_read_that_found_no_value()
    {
        var reader = new WatchReader(new WatchRequest([], 0, 0, null));
        reader.OnRead(Key, OperationResult.Applied, 0);
        var (events, toRead) = reader.ProcessResponse(
            new WatchResponse(1, 1, null, false, null, [new WatchedState(Key, Version(4), true, [], 0)]),
            1
        );
        Assert.Empty(events);
        Assert.Equal([Key], toRead);
    }

    [Theory]
    [InlineData(true, 1)]
    [InlineData(false, 0)]
    public void WatchReader_reports_an_expiration_once_if_it_reads_the_key_again(bool isRecreated, int skipped)
    {
        var reader = new WatchReader(new WatchRequest([], 0, 0, null));
        reader.OnListed(0);
        var tombstone = new WatchedState(Key, Version(4), false, null, 0) { HasExpired = true };
        Assert.Equal([Key], reader.ProcessResponse(new WatchResponse(1, 1, null, false, null, [tombstone]), 1).KeysToRead);

        var read = isRecreated
            ? OperationResult.Applied with
            {
                Value = [1],
                Version = Version(5),
            }
            : OperationResult.Applied with
            {
                Chosen = Version(4),
                HasExpired = true,
            };
        Assert.Equal(skipped, reader.OnRead(Key, read, 2));
    }

    [Theory]
    [InlineData(true, 1)]
    [InlineData(false, 0)]
    public void WatchReader_reports_an_expiration_once_if_its_own_read_was_ahead(bool isRecreated, int reads)
    {
        var reader = new WatchReader(new WatchRequest([], 0, 0, null));
        var read = isRecreated
            ? OperationResult.Applied with
            {
                Value = [1],
                Version = Version(5),
            }
            : OperationResult.Applied with
            {
                Chosen = Version(4),
                HasExpired = true,
            };
        reader.OnRead(Key, read, 0);

        var tombstone = new WatchedState(Key, Version(4), false, null, 0) { HasExpired = true };
        var (events, toRead) = reader.ProcessResponse(new WatchResponse(1, 1, null, false, null, [tombstone]), 1);
        Assert.Equal((0, reads), (events.Count, toRead.Count));
    }

    [Fact]
    public void Resumed_watch_lists_a_key_as_missed_if_the_new_node_has_not_yet_published_its_change()
    {
        var bench = new WatchHubHarness(Rules.Protocol);
        var positions = bench.StartWatch().Token!.Positions;
        bench.RespondWithChanges(1, log: 11, after: 0, ageMs: 6000, new Change(Key, Version(4)));
        var laterToken = new WatchToken([.. positions.Select(p => p.Member == 1 ? p with { Next = 1 } : p)]);
        Assert.Null(bench.Send(new WatchRequest([], 0, 0, laterToken)));
        bench.NowMs += 1000;
        Assert.Equal([Key], bench.TakeResponse()!.Missed);
    }

    [Fact]
    public void Resumed_watch_counts_only_the_members_in_its_resume_token_toward_the_quorum()
    {
        var bench = new WatchHubHarness(Rules.Protocol);
        var token = new WatchToken([.. bench.StartWatch().Token!.Positions.Where(p => p.Member < 2)]);
        var resumed = bench.Send(new WatchRequest([], 0, 0, token))!;
        Assert.Empty(resumed.Missed!);
        Assert.Equal(token.Positions, resumed.Token!.Positions);

        bench.NowMs += 1000;
        bench.RespondWithChanges(1, log: 101, after: 0, ageMs: 10);

        Assert.True(bench.SendNext(resumed) is { IsNewChannel: true, Missed: null });
    }

    private static RecordVersion Version(int sequence) => new(new Ballot(1, 1, 0, 1), (ulong)sequence);
}
