using System.Collections.Concurrent;
using System.Diagnostics;
using Firecloud.Actors.Settings;
using Firecloud.IntegrationTests.Resp.Libraries;
using Firecloud.Lab.Clients;
using Firecloud.Lab.Endurance;
using Firecloud.Lab.Stores;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Firecloud.TestSupport.Processes;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.IntegrationTests.Lab;

/// <summary>Tests streams while nodes fail, with a password and TLS.</summary>
[Collection("Exclusive"), Trait("Category", "Soak")]
public sealed class StreamFailoverTests(ITestOutputHelper output)
{
    private const string Key = "app:events";
    private const int Nodes = 4;
    private const int Producers = 128;
    private const int Entries = 20_000;
    private const int EntriesPerStep = 2000;
    private const int Jobs = 2000;

    private readonly Stopwatch _clock = Stopwatch.StartNew();
    private readonly ConcurrentQueue<string> _errors = new();

    [ConditionalFact(Needs.NetworkNamespaces, Needs.TunDevice, Needs.Gcc)]
    public async Task Group_receives_every_entry_and_none_after_its_acknowledgment_through_kills_and_a_partition()
    {
        await using var deployment = await SentinelDeployment.StartAsync(isRedis: false);
        await using var client = deployment.CreateClient(1);
        var checks = new ConcurrentQueue<string?>();
        var stream = new StreamWorkload(Key, checks.Enqueue);
        var execute = RecordErrors(client);
        await stream.CreateGroupAsync(execute);

        var faults = InjectFaultsAsync(deployment, stream.Checker);
        var producers = RepeatAsync(deployment, Producers, until: faults, (each, _) => stream.ProduceAsync(each, int.MaxValue));
        var drained = UntilDrainedAsync();
        var consumers = RepeatAsync(deployment, Nodes, until: drained, (each, index) => stream.ConsumeAsync(each, $"{index}"));
        await Task.WhenAll(consumers, faults, drained);

        Assert.Empty(checks.OfType<string>());

        async Task UntilDrainedAsync()
        {
            await producers;
            await Polling.UntilAsync(() => stream.Checker.Jobs.Waiting == 0, () => Describe(stream.Checker));
            await Polling.UntilAsync(
                async () => (await execute("XPENDING", Key, StreamWorkload.Group)).Reply?.Items[0].Number == 0,
                "Some entries are still pending."
            );
            output.WriteLine(Describe(stream.Checker));
        }
    }

    // The clients use a node that keeps running, because BullMQ needs a minute to recover a job whose fetch response is lost.
    [ConditionalFact(Needs.NpmPackages)]
    public async Task BullMQ_completes_every_job_when_the_master_is_killed()
    {
        using var pki = new TestPki();
        var (password, hash) = PasswordHash.Generate();
        var ports = FreePorts.Tcp(Nodes);
        var options = new ProcessClusterOptions
        {
            OnDisk = true,
            RespPorts = ports,
            ClientSecret = FirecloudStore.Secret,
            Settings = $"""
                firecloud.security.secrets = ["{FirecloudStore.Secret}"]
                firecloud.security.users = ["app {hash} write"]
                {pki.GetSettings(pki.IssueServer())}
                """,
        };
        await using var cluster = await ProcessCluster.StartAsync(options);
        using var log = new JobLog();
        await using var workers = ServerProcess.Start(CreateCommand("work", log.NewFile()));
        // The producer exits when BullMQ counts all jobs as completed.
        var producer = Command.RunAsync(CreateCommand("enqueue", $"{Jobs}"), maxDuration: TimeSpan.FromMinutes(5));

        await log.UntilAsync(jobs => jobs.Count >= Jobs / 4 || producer.IsCompleted, workers);
        await cluster.Node(0).KillAsync();
        output.WriteLine($"The master was killed after {_clock.Elapsed} and {log.Read().Count} jobs.");

        var produced = await producer;
        output.WriteLine($"The jobs ran {log.Read().Count} times. {workers.LogTail}");
        Assert.True(produced.ExitCode == 0, $"{produced}");
        Assert.Equal(Enumerable.Range(1, Jobs), log.Read().Distinct().Order());

        ProcessStartInfo CreateCommand(string role, string argument)
        {
            var script = Path.Combine(Prerequisites.ClientsDirectory, "bullmq_jobs.mjs");
            var url = $"rediss://app:{Uri.EscapeDataString(password)}@127.0.0.1:{ports[1]}";
            return Command
                .Program("node", script, url, role, argument)
                .WithEnvironment([new("NODE_EXTRA_CA_CERTS", pki.RootFile)]);
        }
    }

    private async Task InjectFaultsAsync(SentinelDeployment deployment, StreamChecker checker)
    {
        var cluster = deployment.Cluster;
        await UntilProgressAsync("start");
        foreach (var node in (int[])[0, 2])
        {
            await cluster.Node(node).KillAsync();
            await UntilProgressAsync($"kill node {node}");
            cluster.Start(node);
            await cluster.UntilAsync(node, status => status.Serving && Settling.AllVote(status));
            await UntilProgressAsync($"start node {node}");
        }
        await deployment.InjectAsync("partition");
        await UntilProgressAsync("partition the master");
        await deployment.HealAsync();
        do
        {
            await UntilProgressAsync("healthy");
        } while (checker.Progress.Acknowledged < Entries);

        async Task UntilProgressAsync(string step)
        {
            var target = checker.Progress.Acknowledged + EntriesPerStep;
            await Polling.UntilAsync(() => checker.Progress.Acknowledged >= target, () => $"{step}: {Describe(checker)}");
            output.WriteLine($"{step}: {Describe(checker)}");
        }
    }

    // The clients are spread over all nodes, so each fault interrupts some of their commands.
    private Task RepeatAsync(SentinelDeployment deployment, int clients, Task until, Func<StreamWorkload.Execute, int, Task> step)
    {
        return Task.WhenAll(Enumerable.Range(0, clients).Select(index => Task.Run(() => RunClientAsync(index))));

        async Task RunClientAsync(int index)
        {
            await using var client = deployment.CreateClient(index % Nodes);
            while (!until.IsCompleted)
                await step(RecordErrors(client), index);
        }
    }

    private StreamWorkload.Execute RecordErrors(RespLabClient client) =>
        async command =>
        {
            var (result, reply) = await client.ExecuteAsync(command, LoadRunner.Timeout);
            if (result.Error is not null)
            {
                _errors.Enqueue($"{command[0]} {result.Error}");
                await Task.Delay(500);
            }
            return (result.Response.Outcome, reply);
        };

    private string Describe(StreamChecker checker) =>
        $"{checker.Progress.Acknowledged} entries processed and {checker.Jobs.Waiting} undelivered after {_clock.Elapsed}. "
        + $"Errors: {string.Join(", ", _errors.CountBy(error => error))}";
}
