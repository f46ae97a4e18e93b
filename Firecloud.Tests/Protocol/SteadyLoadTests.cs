// Tests a cluster under steady load in virtual time. Messages that expect no response must not delay later requests, and retries
// of slow requests must not depose the shard owner.
using Firecloud.Protocol;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.Protocol;

public class SteadyLoadTests
{
    // These limits match the defaults in reference.conf.
    private static readonly CoordinatorLimits Limits = new(
        new GatewayLimits(16384, 1500, 20, 300) { MaxBatches = 1 },
        new ProposerLimits(65536, 100_000, 16384, 500, 30, 2000, 5000) { MaxBatches = 1 },
        65536,
        48 << 10
    );

    private readonly ITestOutputHelper _output;

    public SteadyLoadTests(ITestOutputHelper output) => _output = output;

    [Theory]
    [InlineData(0)]
    [InlineData(1)]
    public void Puts_and_deletes_of_one_client_never_wait_for_a_tombstone_to_go(int at)
    {
        var nodes = new TimedNodes(Limits, shards: 4);
        var (number, longest) = (0, 0L);
        Next();
        nodes.RunUntil(60_000);
        _output.WriteLine($"Completed {number} operations with a maximum latency of {longest} ms.");
        Assert.True(nodes.Stores[0].GetDropped(0) > default(Firecloud.Protocol.EntryVersion), "No tombstone was purged.");
        Assert.InRange(longest, 1, 10);
        Assert.True(number > 10_000, $"{number}");

        void Next()
        {
            var call = nodes.Call(at, new Key($"k{number / 2}"), number % 2 == 0 ? Make.Put("v") : Operation.Delete());
            number++;
            call.Then = () =>
            {
                Assert.Equal(ResultKind.Done, call.Result.Kind);
                longest = Math.Max(longest, call.ToldAtMs - call.CalledAtMs);
                Next();
            };
        }
    }

    // Retries arrive while the first attempts are still in flight. The retries must not depose the owner, and must be matched to
    // their first attempts even after later writes to the key.
    [Theory]
    [InlineData(3, false)]
    [InlineData(3, true)]
    [InlineData(0, true)]
    [InlineData(-1, true)]
    public void Where_answers_take_longer_than_an_attempt_every_request_is_done_by_its_first_owner(int down, bool blindly)
    {
        var nodes = new TimedNodes(Limits, shards: 1) { AnswerMs = 2000 };
        if (down >= 0)
            nodes.Silence(down);
        var calls = new List<TimedCall>();
        for (var i = 0; i < 600; i++)
        {
            nodes.RunUntil(i * 50);
            calls.Add(nodes.Call(1 + i % 2, new Key($"k{i % 5}"), blindly ? Make.Put($"{i}") : Operation.Increment(1)));
        }
        nodes.RunUntil(60_000);
        Assert.Equal(["600 Done"], calls.GroupBy(c => c.Result.Kind).Select(g => $"{g.Count()} {g.Key}"));
        Assert.Equal(1u, nodes.Stores[1].GetPromised(0).Round);
    }

    // Regression test: a client blocked all other writes by sending 1,000 requests per second, each with a ballot just above the
    // previous one. The last case uses ballots so high that the coordinator must query a quorum.
    [Theory]
    [InlineData(RequestMode.MustOwn, 1)]
    [InlineData(RequestMode.MustOwn, 4)]
    [InlineData(RequestMode.PassOn, 4)]
    [InlineData(RequestMode.MustOwn, 4, 5000)]
    public void One_client_does_not_keep_others_writes_from_being_done(object modeValue, int asked, ulong above = 1)
    {
        var mode = (RequestMode)modeValue;
        var nodes = new TimedNodes(Limits, shards: 1) { AnswerMs = 5 };
        var calls = new List<TimedCall>();
        for (var i = 0; i < 10_000; i++)
        {
            nodes.RunUntil(i);
            if (i % 100 == 0)
                calls.Add(nodes.Call(i / 100 % 4, new Key($"k{i % 7}"), Make.Put($"{i}")));
            if (i < 1000)
                continue;
            var named = nodes.Nodes[0].Proposer.Owner(0).HighestSeen;
            named = named with { Round = named.Round + above, Boot = 1 };
            nodes.Attack(
                i % asked,
                new RequestBatch(
                    9,
                    (ulong)i,
                    [Make.Request((ulong)i, Operation.Increment(1), named, attempt: 2, mode: mode, key: new Key("a"))]
                )
            );
        }
        nodes.RunUntil(20_000);
        _output.WriteLine(
            string.Join(
                ", ",
                calls
                    .GroupBy(c => c.Result.Kind)
                    .Select(g => $"{g.Count()} {g.Key}, at most {g.Max(c => c.ToldAtMs - c.CalledAtMs)} ms")
            )
        );
        Assert.Equal(["100 Done"], calls.GroupBy(c => c.Result.Kind).Select(g => $"{g.Count()} {g.Key}"));
    }
}
