using System.Text;
using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;
using Firecloud.Server.Resp.Commands;
using Firecloud.Server.Resp.Execution;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Resp;

/// <summary>
/// Checks that values used by earlier commands in a pipeline are released and no longer count towards the memory limit.
/// </summary>
public sealed class PipelineMemoryTests
{
    [Theory]
    [InlineData("SETBIT k# 8000000 1")]
    [InlineData("SETBIT k 8000000 1;DEL k")]
    [InlineData("EVAL return(redis.call('SETBIT','k',8000000,1)) 0")]
    public async Task Pipeline_succeeds_when_its_written_values_together_exceed_the_memory_limit(string commands)
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("memory = 16 MiB", 1);
        await using var client = await cluster.ConnectAsync();
        var lines = Enumerable.Range(0, 30).SelectMany(i => commands.Replace("#", $"{i}", StringComparison.Ordinal).Split(';'));
        var responses = await client.PipelineAsync([.. lines.Select(line => line.Split(' '))]);
        Assert.All(responses, response => Assert.Matches("^:[01]$", response));
    }

    [Fact]
    public async Task Pipeline_succeeds_when_its_copied_elements_together_exceed_the_memory_limit()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("memory = 16 MiB", 1);
        await using var client = await cluster.ConnectAsync();
        await client.ExecuteAsync(["RPUSH", "list", .. Enumerable.Repeat("x", 30_000)]);
        var responses = await client.PipelineAsync([.. Enumerable.Repeat<string[]>(["COPY", "list", "copy", "REPLACE"], 20)]);
        Assert.All(responses, response => Assert.Equal(":1", response));
    }

    [Fact]
    public async Task Pipeline_reserves_memory_for_elements_it_has_read_and_frees_it_if_the_next_operation_is_refused()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", 1);
        await using var client = await cluster.ConnectAsync();
        await client.ExecuteAsync(["RPUSH", "list", .. Enumerable.Repeat("x", 3000)]);
        await client.ExecuteAsync("PING");
        var connection = cluster.Resp(0).Clients.Active.Single();
        var (key, selectedCount, reservedBytes) = ("list"u8.ToArray(), -1, 0L);
        var call = new CommandCall(connection, CommandTable.Find("COPY"u8.ToArray())!, [key]);
        RespPipeline pipeline = null!;
        call.Submit(key, CollectionOperation.Read(null, list => selectedCount = list.Select(new()).Count));
        call.SubmitDependent(key, () =>
        {
            reservedBytes = pipeline.ReservedBytes;
            return CollectionOperation.Replace(ValueKind.List, new CollectionMember[] { new(new byte[2 << 20], 1) });
        });
        pipeline = new RespPipeline(connection, [new PlannedCommand(call)], 0);
        await pipeline.RunAsync();
        Assert.Equal((RefusalCode.BadRequest, 0), (call.Refusal, selectedCount));
        Assert.InRange(reservedBytes, 100_000, 200_000);
    }

    [Theory]
    [InlineData("EVAL return(redis.call('STRLEN','k')) 0")]
    [InlineData("STRLEN k")]
    public async Task Command_releases_its_transaction_workspace_when_the_next_transaction_starts(string line)
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", 1);
        await using var client = await cluster.ConnectAsync();
        await client.ExecuteAsync("HELLO", "3");
        Assert.Equal("+OK", await client.ExecuteAsync("CLIENT", "TRACKING", "ON"));
        var connection = cluster.Resp(0).Clients.Active.Single();
        List<StoreCommand> commands = [Plan(), Plan()];
        var pipeline = new RespPipeline(connection, commands, 0);
        var first = await Task.Run(() => EvaluateAsync(commands[0]));
        await EvaluateAsync(commands[1]);
        await Polling.UntilAsync(IsCollected, "the first workspace is collected");
        Assert.Equal(2, pipeline.Commands.Count);

        StoreCommand Plan()
        {
            byte[][] arguments = [.. line.Split(' ').Select(Encoding.UTF8.GetBytes)];
            var call = new CommandCall(connection, CommandTable.Find(arguments[0])!, arguments);
            call.Plan();
            return call.Command ?? new PlannedCommand(call);
        }

        async Task<WeakReference> EvaluateAsync(StoreCommand command)
        {
            var workspace = new Workspace(
                new TransactionContext(() => 0, () => 1, () => cluster.Node(0).Limits, () => null),
                pipeline,
                1000
            );
            await pipeline.EvaluateAsync(command, workspace);
            Assert.True(workspace.HasGuesses);
            return new WeakReference(workspace);
        }

        bool IsCollected()
        {
            GC.Collect();
            return !first.IsAlive;
        }
    }
}
