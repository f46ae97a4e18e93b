using System.Net;
using Akka.Actor;
using Akka.Configuration;
using Firecloud.Actors.Node;
using Firecloud.Client;
using Firecloud.Host.Backup;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;
using Firecloud.Server.Web;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Firecloud.TestSupport.Processes;
using Firecloud.Transport;
using Firecloud.Transport.Remoting;
using Xunit;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>
/// Checks the outcomes reported by commands that change the cluster. A command must report "done" only if the change completed,
/// and "refused" only if nothing changed. Otherwise, it must report an unknown outcome.
/// </summary>
[Trait("Category", "Extended")]
public sealed class ChangeOutcomeTests
{
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(20);

    [Fact]
    public async Task MemberRemove_succeeds_when_sent_to_the_member_being_removed()
    {
        await using var cluster = await InProcessCluster.StartAsync();
        var run = await Command.RunAsync(
            Command.Host("member", "remove", cluster.GetEndpoint(3), "--node", cluster.GetEndpoint(3))
        );
        Assert.True(run.ExitCode == 0, $"{run}");
        await cluster.UntilAsync(0, s => s is { Members.Count: 3, Change: null });
    }

    [Fact]
    public async Task MasterMove_warns_of_a_zone_whose_loss_ends_the_quorum()
    {
        await using var cluster = await InProcessCluster.StartAsync(settings: "firecloud.zone = east");
        var run = await Command.RunAsync(
            Command.Host("master", "move", cluster.GetEndpoint(1), "--node", cluster.GetEndpoint(0))
        );
        Assert.True(run.ExitCode == 0, $"{run}");
        Assert.Contains("No quorum remains if zone 'east' fails", run.Errors, StringComparison.Ordinal);
    }

    [Fact]
    public async Task MemberAdd_reports_an_unknown_outcome_when_another_operator_aborts_the_change()
    {
        await using var cluster = await InProcessCluster.StartAsync([1, 1], spares: 1);
        var add = Command.RunAsync(Command.Host("member", "add", cluster.GetEndpoint(2), "--node", cluster.GetEndpoint(0)));
        await cluster.UntilAsync(0, s => s is { Members.Count: 3, Serving: true });
        var abort = await Command.RunAsync(Command.Host("member", "abort", "--node", cluster.GetEndpoint(0)));
        Assert.True(abort.ExitCode == 0, $"{abort}");
        var run = await add;
        Assert.True(run.ExitCode == 4 && run.Errors.Contains("aborted", StringComparison.Ordinal), $"{run}");
    }

    [Fact]
    public async Task MemberReplace_reports_an_unknown_outcome_when_interrupted_before_the_new_member_can_vote()
    {
        await using var cluster = await InProcessCluster.StartAsync([1, 1, 1], spares: 1);
        await cluster.CrashAsync(2);
        await cluster.UntilUnreachableAsync(2);
        await using var replace = ServerProcess.StartHost([
            "member",
            "replace",
            cluster.GetEndpoint(2),
            cluster.GetEndpoint(3),
            "--node",
            cluster.GetEndpoint(0),
        ]);
        await cluster.UntilAsync(0, s => s is { Epoch: 2, Change: null });
        Assert.True((await replace.TerminateAsync()).ExitCode == 4, replace.Log);
    }

    [Fact]
    public async Task Membership_commands_reject_an_invalid_or_non_canonical_address()
    {
        await using var cluster = await InProcessCluster.StartAsync([1, 1]);
        var member = cluster.GetEndpoint(0);
        var respelled = member.Replace(":", ":0", StringComparison.Ordinal);
        foreach (var address in (string[])[respelled, "a:+1", "http://a:1", "a :1", "a\nforged:1", "a\u202e:1"])
        {
            foreach (var order in (MembershipCommand[])[MembershipCommand.Add, MembershipCommand.Replace, MembershipCommand.Move])
            {
                var request = new MemberRequest(order, member, address, 1) { IsForced = true };
                var reply = await cluster.Node(0).ExecuteMembershipCommandAsync(request, Timeout);
                Assert.False(reply.Done, reply.Message);
                Assert.Contains("is not a valid address", reply.Message, StringComparison.Ordinal);
            }
        }
        foreach (var address in (string[])["Node_1.Example.com:8808", "firecloud-0.firecloud.:1", "10.0.0.1:65535"])
        {
            var request = new MemberRequest(MembershipCommand.Add, "", address, 1) { IsDryRun = true };
            var reply = await cluster.Node(0).ExecuteMembershipCommandAsync(request, Timeout);
            Assert.True(reply.Done, reply.Message);
        }
    }

    [Fact]
    public async Task Moving_the_master_is_refused_when_the_new_master_would_need_more_than_100_votes()
    {
        await using var cluster = await InProcessCluster.StartAsync([100, 100]);
        var reply = await cluster
            .Node(0)
            .ExecuteMembershipCommandAsync(new MemberRequest(MembershipCommand.MoveMaster, cluster.GetEndpoint(1), ""), Timeout);
        Assert.False(reply.Done, reply.Message);
        Assert.Contains("101 votes", reply.Message, StringComparison.Ordinal);
        Assert.True((await cluster.Node(0).StatusAsync(Timeout)).Serving);
    }

    [Fact]
    public async Task Recover_command_reports_success_only_after_the_node_can_vote_again()
    {
        await using var cluster = await InProcessCluster.StartAsync([2, 1]);
        await cluster.CrashAsync(0);
        cluster.StartNode(0);
        await cluster.UntilAsync(0, s => s.State == "recovering");
        var run = await Command.RunAsync(Command.Host("recover", "--force", "--node", cluster.GetEndpoint(0)));
        Assert.True(run.ExitCode == 0, $"{run}");
        Assert.Equal("voting", (await cluster.Node(0).StatusAsync(Timeout)).State);
    }

    [Fact]
    public async Task Recover_command_is_refused_while_a_partitioned_member_is_running()
    {
        await using var cluster = await InProcessCluster.StartAsync([3, 1, 1]);
        await cluster.CrashAsync(0);
        cluster.StartNode(0);
        await cluster.PartitionAsync([0, 1], [2]);
        await cluster.UntilAsync(0, s => s is { State: "recovering", Members: [_, { Reachable: true }, { Reachable: false }] });
        var run = await Command.RunAsync(Command.Host("recover", "--force", "--node", cluster.GetEndpoint(0)));
        Assert.Contains($"cannot reach them: {cluster.GetEndpoint(2)}.", $"{run}", StringComparison.Ordinal);
        Assert.Equal("recovering", (await cluster.Node(0).StatusAsync(Timeout)).State);
    }

    [Fact]
    public async Task Load_command_reports_an_unknown_outcome_when_interrupted_after_writing_keys()
    {
        await using var cluster = await InProcessCluster.StartAsync([1]);
        await using var load = ServerProcess.StartHost(
            "load",
            "--seconds",
            "600",
            "--callers",
            "1",
            "--node",
            cluster.GetEndpoint(0)
        );
        await cluster.UntilAsync(0, s => s.Counters["keys"] > 0);
        Assert.True((await load.TerminateAsync()).ExitCode == 4, load.Log);
    }

    [Fact]
    public async Task Restore_and_import_report_an_unknown_outcome_when_they_fail_after_writing()
    {
        using var work = new WorkDirectory();
        await using var cluster = await InProcessCluster.StartAsync([1]);
        await using var client = await FirecloudClient.ConnectAsync(cluster.GetEndpoint(0));
        await client.PutAsync("key", "value");
        var backup = await FirecloudBackup.BackupAsync(client, work.Path);
        await Assert.ThrowsAsync<FirecloudOutcomeUnknownException>(() =>
            FirecloudBackup.RestoreAsync(client, backup.File, overwrite: true, progress: new FailingStep("restore"))
        );

        using var lines = new MemoryStream("{\"key\":\"k\",\"value\":\"v\"}\n"u8.ToArray());
        await Assert.ThrowsAsync<FirecloudOutcomeUnknownException>(() =>
            TestImport.RunAsync(client, lines, progress: new FailingStep("import"))
        );
    }

    [Fact]
    public async Task Members_endpoint_returns_409_when_a_membership_change_is_refused()
    {
        await using var cluster = await InProcessCluster.StartAsync([1], "firecloud.http.listen = \"127.0.0.1:0\"");
        var server = await cluster.StartWebServerAsync(0);
        using var http = new HttpClient { BaseAddress = new Uri($"http://{server.Address}") };
        http.DefaultRequestHeaders.Add(WebAccess.CsrfHeader, "1");
        using var abort = new StringContent("{\"action\":\"abort\"}");
        using var response = await http.PostAsync("/api/v1/members", abort);
        Assert.Equal(HttpStatusCode.Conflict, response.StatusCode);
        Assert.Contains("\"refused\"", await response.Content.ReadAsStringAsync(), StringComparison.Ordinal);
    }

    [Fact]
    public async Task Timed_out_admin_command_has_an_unknown_outcome_only_if_it_was_sent()
    {
        var address = $"127.0.0.1:{FreePorts.Udp(1)[0]}";
        var config = ConfigurationFactory.ParseString(
            $"firecloud {{ node = 0, members = [\"{address}\"], votes = [1] }}\nakka.loglevel = ERROR"
        );
        var system = AkkaOverUdp.CreateSystem("firecloud", FirecloudNode.SystemConfig(config));
        try
        {
            await using var client = FirecloudClient.Create([address]);
            await Assert.ThrowsAsync<FirecloudRefusedException>(() =>
                client.Nodes.ExecuteCommandAsync(address, AdminCommand.Bootstrap, TimeSpan.FromMilliseconds(100))
            );

            system.ActorOf(Props.Create(() => new UnresponsiveNode()), ActorNames.Node);
            // Retry until the fake node responds. A request is lost if the fake master actor does not exist yet or the Akka
            // association is not open yet.
            for (var attempt = 1; ; attempt++)
            {
                var probe = client.Nodes.RequestAsync(address, "master", new ConfigurationRequest(), TimeSpan.FromSeconds(1));
                if (await Xunit.Record.ExceptionAsync(() => probe) is not { } failure)
                    break;
                Assert.True(attempt < 20, $"{failure}");
            }
            await Assert.ThrowsAsync<FirecloudOutcomeUnknownException>(() =>
                client.Nodes.ExecuteCommandAsync(address, AdminCommand.Bootstrap, TimeSpan.FromSeconds(3))
            );
        }
        finally
        {
            await system.Terminate();
        }
    }

    /// <summary>A progress reporter that simulates an I/O error during the named backup or restore step.</summary>
    private sealed class FailingStep(string step) : IProgress<BulkProgress>
    {
        public void Report(BulkProgress value)
        {
            if (value.Step == step)
                throw new IOException("Input/output error");
        }
    }

    private sealed class UnresponsiveNode : ReceiveActor
    {
        public UnresponsiveNode() => Context.ActorOf(Props.Create(() => new UnresponsiveMaster()), "master");
    }

    /// <summary>A fake master actor that responds to configuration requests and ignores admin commands.</summary>
    private sealed class UnresponsiveMaster : ReceiveActor
    {
        public UnresponsiveMaster()
        {
            var codec = new Codec(Votes.MaxMembers, 65536);
            Receive<Frame>(frame =>
            {
                if (codec.Decode(frame.Bytes.Span) is ConfigurationRequest)
                    Sender.Tell(new Frame(codec.Encode(new ConfigurationReply(0, Make.Configuration(), new(64, 64), true))));
            });
        }
    }
}
