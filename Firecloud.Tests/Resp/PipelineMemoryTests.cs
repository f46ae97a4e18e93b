using System.Text;
using Firecloud.Protocol.Transactions;
using Firecloud.Server.Resp.Commands;
using Firecloud.Server.Resp.Execution;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Resp;

/// <summary>Checks that a pipeline neither keeps nor pays for the values that its earlier commands have used.</summary>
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

    [Theory]
    [InlineData("EVAL return(redis.call('STRLEN','k')) 0")]
    [InlineData("STRLEN k")]
    public async Task Command_does_not_keep_its_workspace_when_the_next_transaction_has_started(string line)
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", 1);
        await using var client = await cluster.ConnectAsync();
        await client.ExecuteAsync("HELLO", "3");
        Assert.Equal("+OK", await client.ExecuteAsync("CLIENT", "TRACKING", "ON"));
        var connection = cluster.Resp(0).Clients.Single();
        List<StoreCommand> commands = [Plan(), Plan()];
        var pipeline = new RespPipeline(connection, commands, 0);
        var first = await Task.Run(() => EvaluateAsync(commands[0]));
        await EvaluateAsync(commands[1]);
        await RespMemoryTests.WaitUntilAsync(IsCollected, "the first workspace is collected");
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
