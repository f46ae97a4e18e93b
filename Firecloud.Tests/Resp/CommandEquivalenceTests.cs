// Checks that each command has the same reply and effects regardless of how it is sent and to which node. The baseline is the
// same command sent on its own to the node that owns the keys. The wall clocks are frozen, so that expirations can be compared
// exactly.
using System.Collections.Concurrent;
using Firecloud.Server.Resp.Commands;
using Firecloud.Tests.Cluster;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Resp;

public sealed class CommandEquivalenceTests
{
    private const int Owner = 0;

    // The master must remain the owner of all keys, even on a busy machine. Each node must use its own clock.
    private const string NoFailover = """
        akka.remote.firecloud-udp.advanced { suspect-after = 60 s, unreachable-after = 60 s }
        firecloud { request-timeout = 60 s, advanced.gateway.attempt-timeout = 60 s }
        firecloud.advanced.health { slow-margin = 0, max-clock-skew = 0 }
        """;

    private static readonly int[] Nodes = [0, 1, 2, 3];
    private static readonly int[] SkewedNodes = [1, 2, 3];
    private static readonly InitialState[] States = Enum.GetValues<InitialState>();
    private static readonly long[] NoSkewMs = [0, 0, 0, 0];

    // Node 1 runs so far ahead that all expiration times appear to have passed. Node 2 runs so far behind that times in the shard
    // owner's past appear to be in the future.
    private static readonly long[] SkewMs = [0, 600_000, -600_000, 7_000];

    private static readonly (Wrapper Wrapper, Neighbors Neighbors)[] Modes =
    [
        (Wrapper.Alone, Neighbors.None),
        (Wrapper.Pipeline, Neighbors.SameKeys),
        (Wrapper.Pipeline, Neighbors.OtherKey),
        (Wrapper.Multi, Neighbors.None),
        (Wrapper.Multi, Neighbors.SameKeys),
        (Wrapper.Multi, Neighbors.OtherKey),
        (Wrapper.Script, Neighbors.None),
        (Wrapper.Script, Neighbors.SameKeys),
        (Wrapper.Script, Neighbors.OtherKey),
        (Wrapper.ScriptWithUndeclaredKeys, Neighbors.None),
        (Wrapper.ScriptInMulti, Neighbors.None),
    ];

    /// <summary>
    /// Selects the pairs of initial key state and node on which to test a command sample. The mode is an index into Modes.
    /// </summary>
    private delegate IEnumerable<(InitialState State, int Node)> Selection(CommandSample sample, int mode);

    [Fact]
    public void CommandSamples_cover_every_command_that_has_keys()
    {
        var covered = CommandSamples.All.SelectMany(sample => sample.Specs).Select(spec => spec.Name);

        Assert.Empty(CommandTable.Supported.Where(spec => !spec.Keys.IsEmpty).Select(spec => spec.Name).Except(covered));
    }

    // Each way of sending a command is tested with every initial key state and every node, but not with every pair of the two.
    [Fact, Trait("Category", "Extended")]
    public Task Commands_behave_the_same_in_every_mode_and_at_every_node() =>
        CompareAsync(NoSkewMs, (_, mode) => States.Select((state, i) => (state, (mode + i) % Nodes.Length)));

    // Commands that involve an expiration run at every node with a skewed clock. Other commands run at only one such node per
    // mode.
    [Fact, Trait("Category", "Extended")]
    public Task Commands_use_the_clock_of_the_owner_when_clocks_are_skewed() =>
        CompareAsync(SkewMs, (sample, mode) =>
            SkewedNodes
                .Where((_, i) => sample.InvolvesTime || i == mode % SkewedNodes.Length)
                .Select(node => (InitialState.Expiring, node))
        );

    [Fact]
    [Trait("Category", "Soak")]
    public Task Commands_behave_the_same_in_all_combinations_when_clocks_are_skewed() =>
        CompareAsync(SkewMs, (_, _) => States.SelectMany(state => Nodes.Select(node => (state, node))));

    private static async Task CompareAsync(long[] skewMs, Selection selection)
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync(
            "",
            NoFailover,
            [],
            getClock: node => new ManualWallClock { NowMs = CommandSamples.NowMs + skewMs[node] }
        );
        foreach (var port in Nodes.Select(cluster.RespPort))
        {
            await RespClient.ExecuteOnceAsync(port, "SCRIPT", "LOAD", CommandSamples.ReadingScript);
            await RespClient.ExecuteOnceAsync(port, "SCRIPT", "LOAD", CommandSamples.WritingScript);
        }
        var differences = new ConcurrentBag<string>();
        using var timeout = new CancellationTokenSource(TimeSpan.FromMinutes(5));
        var options = new ParallelOptions { MaxDegreeOfParallelism = 16, CancellationToken = timeout.Token };

        await Parallel.ForEachAsync(CommandSamples.All, options, async (sample, token) =>
        {
            if (await FindDifferencesAsync(cluster, sample, selection, token) is { } text)
                differences.Add(text);
        });

        Assert.True(differences.IsEmpty, $"{differences.Count} samples differ:\n{string.Join('\n', differences.Order())}");
    }

    // Describes the test cases whose results differ from the baseline, or returns null if there are none.
    private static async Task<string?> FindDifferencesAsync(
        InProcessCluster cluster,
        CommandSample sample,
        Selection selection,
        CancellationToken token
    )
    {
        CommandCase[] variants =
        [
            .. from mode in Modes.Index()
            where sample.Specs.All(spec => CommandCase.IsAllowed(spec, mode.Item.Wrapper))
            from choice in selection(sample, mode.Index)
            select new CommandCase(sample, choice.State, mode.Item.Wrapper, mode.Item.Neighbors, choice.Node),
        ];
        var references = variants
            .Select(variant => variant.State)
            .Distinct()
            .ToDictionary(state => state, state => new CommandCase(sample, state, Wrapper.Alone, Neighbors.None, Owner));
        var results = await RunAsync(cluster, [.. references.Values, .. variants], token);

        // Check that the sample is valid. A syntax error would produce the same reply in every mode and pass the comparison.
        var expiring = results[references[InitialState.Expiring]];
        Assert.False(expiring.Replies.StartsWith('-'), $"The sample {sample.Text} is invalid: {expiring.Replies}");
        if (sample.Text == "PTTL @a")
            Assert.Equal($":{CommandSample.TimeToLiveMs}", expiring.Replies);

        var differing = variants.Where(variant => results[variant] != results[references[variant.State]]).ToList();
        if (differing is not [var first, ..])
            return null;
        var modes = differing.GroupBy(c => c.Mode, (mode, cases) => $"{mode} at {string.Join('/', cases.Select(c => c.Node))}");
        return $"""
            {sample.Text}: {string.Join(", ", modes)}
                {first.State}, reference: {results[references[first.State]]}
                {first.State}, {first.Mode} at {first.Node}: {results[first]}
            """;
    }

    private static async Task<Dictionary<CommandCase, CaseResult>> RunAsync(
        InProcessCluster cluster,
        CommandCase[] cases,
        CancellationToken token
    )
    {
        await using var owner = await RespClient.ConnectAsync("127.0.0.1", cluster.RespPort(Owner), cancellationToken: token);
        var setup = await owner.PipelineAsync([.. cases.SelectMany(c => c.Setup)], token);
        Assert.DoesNotContain(setup, reply => reply.IsError);
        await Task.WhenAll(cases.GroupBy(c => c.Node).Select(RunAtNodeAsync));
        var metadata = await ReadAsync([.. cases.Select(c => c.MetadataReads)]);
        var values = await ReadAsync([.. cases.Zip(metadata, (c, replies) => c.GetValueReads(replies))]);
        return cases.Index().ToDictionary(c => c.Item, c => c.Item.GetResult(metadata[c.Index], values[c.Index]));

        async Task RunAtNodeAsync(IGrouping<int, CommandCase> node)
        {
            await using var client = await RespClient.ConnectAsync("127.0.0.1", cluster.RespPort(node.Key), null, token);
            foreach (var each in node)
                await each.RunAsync(client, token);
        }

        // Sends the reads of all cases in one pipeline, and returns the replies of each case.
        async Task<RespReply[][]> ReadAsync(string[][][] reads)
        {
            var replies = new Queue<RespReply>(await owner.PipelineAsync([.. reads.SelectMany(commands => commands)], token));
            return [.. reads.Select(commands => commands.Select(_ => replies.Dequeue()).ToArray())];
        }
    }
}
