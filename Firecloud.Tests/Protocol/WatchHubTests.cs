// Tests the resource limits of the watch hub, and the watch rules that random simulations rarely exercise. Some tests also run a
// mutant to show that the rule is necessary.
using Firecloud.Protocol;
using Firecloud.Simulator.Simulation;
using Xunit;

namespace Firecloud.Tests.Protocol;

public sealed class WatchHubTests
{
    private static readonly Key Key = new("k");

    [Fact]
    public void A_hole_in_the_logs_is_a_gap_where_those_without_are_no_quorum()
    {
        Assert.True(TellsGap(Rules.Protocol));
        Assert.False(TellsGap(new PlantedRules.HolesAreNoGaps()));

        static bool TellsGap(Rules rules)
        {
            var bench = new HubBench(rules);
            var begun = bench.Begin();
            bench.NowMs += 5000;
            // Members 0 and 1 restart one after the other, so no change log contains their last accepted writes.
            bench.Answer(0, log: 100, after: 0, ageMs: 10);
            bench.Answer(1, log: 101, after: 0, ageMs: 10);
            bench.Answer(2, log: 12, after: 0, ageMs: 6000);
            bench.Answer(3, log: 13, after: 0, ageMs: 6000);
            var told = bench.GoOn(begun);
            return told is { Begins: true, Missed: null };
        }
    }

    [Fact]
    public void Holes_one_after_the_other_are_a_gap_though_each_member_is_followed_again()
    {
        var bench = new HubBench(Rules.Protocol);
        var begun = bench.Begin();
        bench.NowMs += 5000;
        for (var member = 0; member < 4; member++)
            bench.Answer(member, 10 + (ulong)member, after: 5000, ageMs: 10_100);
        var told = bench.GoOn(begun);
        Assert.True(told is { Begins: true, Missed: null });
    }

    [Fact]
    public void WatchHub_reports_no_gap_while_a_quorum_of_members_has_lost_no_log_entries()
    {
        var bench = new HubBench(Rules.Protocol);
        var begun = bench.Begin();
        foreach (var member in new[] { 3, 2 })
        {
            bench.NowMs += 5000;
            bench.Answer(member, 10 + (ulong)member, after: 5000, ageMs: 60_000);
            for (var other = 0; other < 4; other++)
                bench.Answer(other, 10 + (ulong)other, after: other >= member ? 5000 : 0, ageMs: 60_000);
        }
        var told = bench.GoOn(begun);
        Assert.NotEqual(true, told?.Begins);
    }

    [Fact]
    public void Keys_of_Firecloud_s_own_are_told_to_nobody_and_what_is_refused_keeps_nothing_awake()
    {
        var bench = new HubBench(Rules.Protocol);
        bench.Begin();
        bench.Answer(1, log: 11, after: 0, ageMs: 6000, new Change(ReservedKeys.Create("configuration"), Version(1)));
        Assert.Empty(bench.Gets);
        Assert.IsType<Firecloud.Protocol.Wire.AdminReply>(bench.AskAnything(new WatchQuestion(new byte[2000], 0, 0, null)));
    }

    // A write that members 0 and 1 chose before member 0 restarted appears in none of the change logs that the hub receives.
    [Fact]
    public void A_quorum_that_needs_a_member_with_a_hole_is_a_gap()
    {
        var bench = new HubBench(Rules.Protocol);
        var begun = bench.Begin();
        bench.NowMs += 5000;
        bench.Answer(0, log: 100, after: 0, ageMs: 10);
        bench.Answer(3, log: 13, after: 0, ageMs: 10_100);
        var told = bench.GoOn(begun);
        bench.NowMs += 500;
        Assert.True((told ?? bench.Take()) is { Begins: true, Missed: null });
    }

    [Fact]
    public void One_member_less_is_no_gap()
    {
        var bench = new HubBench(Rules.Protocol);
        var begun = bench.Begin();
        bench.NowMs += 5000;
        bench.Answer(1, log: 11, after: 0, ageMs: 6000);
        bench.Answer(3, log: 13, after: 0, ageMs: 6000);
        bench.Answer(0, log: 100, after: 0, ageMs: 10);
        bench.Answer(2, log: 12, after: 0, ageMs: 6000, new Change(Key, Version(1)));
        Assert.Equal([Key], bench.Gets);
        bench.Got(Key, Version(1), "v");
        var told = bench.GoOn(begun)!;
        Assert.False(told.Begins);
        Assert.Equal("v"u8.ToArray(), Assert.Single(told.States).Value);
    }

    // A member may accept a write before the watch starts, and the votes of other members may choose that write afterwards.
    [Fact]
    public void What_members_have_accepted_lately_is_looked_at_when_a_watch_begins()
    {
        Assert.Single(Accepted(Rules.Protocol).Changes);
        Assert.Empty(Accepted(new PlantedRules.NobodyLooksBack()).Changes);

        static ChangesAnswer Accepted(Rules rules)
        {
            var log = new ChangeLog(new Random(1), 0, new ChangeLogLimits(), rules);
            log.OnTick(0);
            log.Add(Key, Version(1));
            log.OnQuestion(new ChangesQuestion(1, 1, 0, 0, 1, false));
            var outbox = new ReplicaOutbox(4, 0, 1000);
            log.AnswerTo(outbox, 1);
            var output = new List<ReplicaMessage>();
            outbox.MoveTo(output);
            return (ChangesAnswer)Assert.Single(output).Message;
        }
    }

    [Fact]
    public void Nobody_is_told_of_what_is_under_way_until_it_is_read()
    {
        var bench = new HubBench(Rules.Protocol);
        var begun = bench.Begin();
        var next = new WatchQuestion([], begun.Channel, begun.UpTo, begun.Token);
        bench.Answer(1, log: 11, after: 0, ageMs: 6000, new Change(Key, Version(7)));
        Assert.Null(bench.Ask(next));
        // The get still returns an older value. The hub reports that value, but the resume token does not advance past the
        // unresolved log entry.
        bench.Got(Key, Version(3), "old");
        var told = bench.Take()!;
        Assert.Equal(Version(3), Assert.Single(told.States).Version);
        Assert.Equal(0, told.Token!.Places.Single(p => p.Member == 1).Next);
        bench.NowMs += 1000;
        Assert.Equal([Key], bench.Gets);
        bench.Got(Key, Version(7), "new");
        told = bench.Ask(next with { After = told.UpTo })!;
        Assert.Equal(Version(7), Assert.Single(told.States).Version);
        Assert.Equal(1, told.Token!.Places.Single(p => p.Member == 1).Next);
    }

    [Fact]
    public void Who_reads_too_slowly_is_told_so_and_the_memory_has_its_bound()
    {
        var bench = new HubBench(Rules.Protocol, bytes: 10_000);
        var begun = bench.Begin();
        for (var i = 0; i < 100; i++)
        {
            var key = new Key($"k{i}");
            bench.Answer(1, log: 11, after: i, ageMs: 6000, new Change(key, Version(i + 1)));
            bench.Got(key, Version(i + 1), new string('x', 1000));
        }
        var told = bench.Ask(new WatchQuestion([], begun.Channel, begun.UpTo, null));
        Assert.True(told is { Begins: true, Missed: null });
        // With a resume token, the watcher needs to reread only the keys that changed.
        told = bench.GoOn(begun);
        Assert.Equal(100, told!.Missed!.Count);
    }

    [Fact]
    public void Who_waits_while_more_changes_than_is_kept_misses_nothing()
    {
        var bench = new HubBench(Rules.Protocol, bytes: 1000);
        var begun = bench.Begin();
        Assert.Null(bench.GoOn(begun));
        bench.Answer(1, log: 11, after: 0, ageMs: 6000, new Change(Key, Version(1)));
        bench.Got(Key, Version(1), new string('x', 2000));
        Assert.Equal([Key], (bench.Take() ?? bench.Take())!.Missed);
    }

    [Fact]
    public void One_client_and_one_machine_leave_prefixes_to_others_and_get_theirs_back()
    {
        var (bench, prefixes) = (new HubBench(Rules.Protocol), 0);
        Assert.Equal(512, TakeAll("greedy", "a"));
        Assert.Equal(896 - 512, Enumerable.Range(0, 100).Sum(port => TakeAll(port, "a")));
        Assert.Equal(64, TakeAll("other", "b"));
        bench.NowMs += WatchChannels.KeptMs;
        Assert.Empty(bench.Gets);
        bench.Hub.Answers.Clear();
        Assert.Equal(512, TakeAll("greedy", "a"));

        int TakeAll(object client, string machine)
        {
            var (taken, from) = (0, new Requester(client, machine, IsTrusted: false));
            while (bench.AskAnything(new WatchQuestion(BitConverter.GetBytes(prefixes++), 0, 0, null), from) is null)
                taken++;
            return taken;
        }
    }

    [Fact]
    public void A_write_that_stays_undecided_is_looked_at_seldom()
    {
        var bench = new HubBench(Rules.Protocol);
        bench.Begin();
        bench.Answer(1, log: 11, after: 0, ageMs: 6000, new Change(Key, Version(7)));
        Assert.True(bench.Hub.IsBusy);
        for (var i = 0; i < 10; i++, bench.NowMs += 500)
            bench.Got(Key, Version(3), "old");
        Assert.False(bench.Hub.IsBusy);
        Assert.Equal([Key], bench.Gets);
    }

    [Fact]
    public void Places_of_states_that_were_replaced_count_as_memory()
    {
        var channel = new WatchChannel([], 1);
        for (var i = 1; i <= 1000; i++)
            channel.Tell(new WatchedState(Key, Version(i), true, [], 0), mostBytes: 10_000);
        Assert.Equal((false, true), (channel.Has(1, 900), channel.Has(1, 990)));
    }

    [Fact]
    public void A_value_is_no_news_after_its_key_was_read_as_gone_for_good()
    {
        var reader = new WatchReader(new WatchQuestion([], 0, 0, null));
        reader.OnRead(Key, EntryVersion.None, 0);
        var (news, toRead) = reader.Take(
            new WatchAnswer(1, 1, null, false, null, [new WatchedState(Key, Version(4), true, [], 0)]),
            1
        );
        Assert.Empty(news);
        Assert.Equal([Key], toRead);
    }

    [Fact]
    public void Who_comes_from_another_node_reads_himself_what_a_slow_get_may_yet_tell()
    {
        var bench = new HubBench(Rules.Protocol);
        var places = bench.Begin().Token!.Places;
        bench.Answer(1, log: 11, after: 0, ageMs: 6000, new Change(Key, Version(4)));
        var further = new WatchToken([.. places.Select(p => p.Member == 1 ? p with { Next = 1 } : p)]);
        Assert.Null(bench.Ask(new WatchQuestion([], 0, 0, further)));
        bench.NowMs += 1000;
        Assert.Equal([Key], bench.Take()!.Missed);
    }

    private static EntryVersion Version(int sequence) => new(new Ballot(1, 1, 0, 1), (ulong)sequence);
}
