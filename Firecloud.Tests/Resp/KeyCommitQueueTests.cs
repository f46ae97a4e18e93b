using System.Text;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Commands;
using Xunit;

namespace Firecloud.Tests.Resp;

[Collection(nameof(ScriptServers))]
public sealed class KeyCommitQueueTests(ScriptServerFixture fixture)
{
    private static readonly OperationResult Stopped = OperationResult.Refused(RefusalCode.BadRequest, "stopped");

    private readonly string _key = ScriptServerFixture.NewKey();

    private Key Key => new(Encoding.UTF8.GetBytes(_key));

    [Fact]
    public async Task Group_undoes_only_the_member_that_is_stopped_fails_or_has_disconnected()
    {
        // A pause of the machine can split the group, in which case the attempt is repeated.
        for (var isGrouped = false; !isGrouped; )
        {
            await fixture.Cluster.PutAsync(0, _key, "");
            var (gate, closed) = (await BlockQueueAsync(), new Flow("boss"));
            var first = RunAsync((_, _, run) => Append(run, "a"));
            var stopped = RunAsync(async (_, _, run) => await Append(run, "x") ?? Stopped);
            var failed = RunAsync(async (_, _, run) => await Append(run, "y") ?? throw new OperationCanceledException());
            var disconnected = RunAsync((_, _, run) => Append(run, "z"), closed);
            var last = RunAsync(
                (_, hasChanged, run) =>
                {
                    isGrouped = hasChanged;
                    return Append(run, "b");
                }
            );
            closed.Close();
            gate.SetResult();
            Assert.All(await Task.WhenAll(first, last), result => Assert.Equal(Outcome.Applied, result.Outcome));
            Assert.Equal("stopped", (await stopped).Message);
            await Assert.ThrowsAnyAsync<OperationCanceledException>(() => failed);
            await Assert.ThrowsAnyAsync<OperationCanceledException>(() => disconnected);
            Assert.Equal("ab", await GetValueAsync());
        }
    }

    [Fact]
    public async Task EXEC_aborts_when_an_earlier_member_of_its_group_has_written_the_watched_key()
    {
        await using var client = await fixture.ConnectAsync();
        await using var observer = await fixture.ConnectAsync();
        var marker = (await client.ExecuteAsync("SCRIPT", "LOAD", "return 1")).Trim('"');
        await client.PipelineAsync(["SCRIPT", "FLUSH"], ["WATCH", _key]);
        var gate = await BlockQueueAsync();
        var earlier = RunAsync((_, _, run) => Append(run, "a"));
        var responses = client.PipelineAsync(["MULTI"], ["APPEND", _key, "x"], ["EVAL", "return 1", "0"], ["EXEC"]);
        // EXEC caches the script directly before it joins the queue.
        while (await observer.ExecuteAsync("SCRIPT", "EXISTS", marker) != "[:1]") { }
        gate.SetResult();
        await earlier;
        Assert.Equal("nil", (await responses)[^1]);
        Assert.Equal("a", await GetValueAsync());
    }

    [Fact]
    public async Task Group_locks_the_key_and_writes_once_when_it_keeps_losing_against_other_writes()
    {
        var losses = 0;
        var result = await RunAsync(
            async (read, _, run) =>
            {
                // Only a read that locks the key returns the time. A write would wait for that lock.
                if (read.Number == 0)
                    await fixture.Cluster.PutAsync(1, _key, $"{++losses}");
                return await Append(run, "a");
            }
        );
        Assert.Equal(Outcome.Applied, result.Outcome);
        Assert.InRange(losses, 1, 100);
        Assert.Equal($"{losses}a", await GetValueAsync());
    }

    private ValueTask<OperationResult?> Append(Func<Key, Operation, OperationResult> run, string suffix)
    {
        run(Key, Operation.Put([.. run(Key, Operation.Get).Value ?? [], .. Encoding.UTF8.GetBytes(suffix)]));
        return default;
    }

    private Task<OperationResult> RunAsync(KeyEvaluation evaluate, Flow? flow = null) =>
        fixture.Cluster.Resp(0).KeyCommits.RunAsync(flow ?? new Flow("boss"), Key, mayWrite: true, evaluate);

    // The transactions that start before the returned gate is opened form the next group.
    private async Task<TaskCompletionSource> BlockQueueAsync()
    {
        const TaskCreationOptions Options = TaskCreationOptions.RunContinuationsAsynchronously;
        var (entered, gate) = (new TaskCompletionSource(Options), new TaskCompletionSource(Options));
        _ = RunAsync(
            async (_, _, _) =>
            {
                entered.TrySetResult();
                await gate.Task;
                return null;
            }
        );
        await entered.Task;
        return gate;
    }

    private async Task<string> GetValueAsync() => Encoding.UTF8.GetString((await fixture.Cluster.GetAsync(0, _key)).Value!);
}
