using Firecloud.Client;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>Sends the costliest frames of clients to node processes with a limited heap.</summary>
[Trait("Category", "Extended")]
public sealed class ForgedFrameTests(ITestOutputHelper output)
{
    private const int MiB = 1 << 20;
    private const string MonitorSecret = TestSecrets.Old;
    private const string ReaderSecret = TestSecrets.New;
    private const string WriterSecret = TestSecrets.Other;
    private const string Settings = $$"""
        firecloud.security {
          secrets = ["{{TestSecrets.Members}}"]
          users = ["monitor - status", "reader - read", "writer - write a", "victim - write"]
          client-secrets = [
            { name = monitor, secret = "{{MonitorSecret}}" }, { name = reader, secret = "{{ReaderSecret}}" },
            { name = writer, secret = "{{WriterSecret}}" }, { name = victim, secret = "{{TestSecrets.Clients}}" }
          ]
        }
        """;

    [Theory]
    [InlineData(512)]
    [InlineData(2048)]
    public async Task Nodes_serve_a_second_user_while_clients_send_the_costliest_frames(long containerMiB)
    {
        var heapBytes = containerMiB * MiB * 3 / 4;
        var options = new ProcessClusterOptions { Settings = Settings, ClientSecret = TestSecrets.Clients };
        await using var cluster = ProcessCluster.Create(options);
        for (var node = 0; node < cluster.Count; node++)
            cluster.Start(node, heapLimit: heapBytes);
        await cluster.UntilReadyAsync();
        var victim = cluster.Client.WithTimeout(Polling.Timeout);
        await victim.PutAsync("large", new byte[MiB]);
        var maxTransactionBytes = (int)(await victim.GetLimitsAsync()).MaxTransactionBytes;
        var oversized = ForgedFrames.Create(MessageKind.Requests, 49 * MiB).First(f => f.Name == "too many atomic reads").Frame;
        var status = Codec.AnyCluster.Encode(new StatusRequest());
        var largeGets = ForgedFrames.Repeat(1024, new Key("large"), Operation.Get);
        (byte[], int)[] small = [(oversized, 1), .. ForgedFrames.CreateAll(2 * MiB).Select(f => (f.Frame, 2))];
        (byte[], int)[] large =
        [
            (oversized, 1),
            .. ForgedFrames.Create(MessageKind.Requests, maxTransactionBytes).Select(f => (f.Frame, 1)),
        ];
        using var timeout = new CancellationTokenSource(3 * Polling.Timeout);

        var attack = Task.WhenAll(
            AttackAsync(MonitorSecret, sessions: 2, [.. small, (status, 5000)]),
            AttackAsync(ReaderSecret, sessions: 2, [.. small, (largeGets, 1)]),
            AttackAsync(WriterSecret, sessions: 6, large)
        );
        for (var i = 0; !attack.IsCompleted; i++)
        {
            await victim.PutAsync("key", $"{i}");
            Assert.Equal($"{i}", (await victim.GetAsync("key"))!.Text);
        }

        Assert.True(cluster.RunningNodes.Count() == cluster.Count, cluster.Logs);
        await attack;
        output.WriteLine($"The attacked node had at most {cluster.Node(0).PeakAnonymousBytes / MiB} MiB of anonymous memory.");
        Assert.InRange(cluster.Node(0).PeakAnonymousBytes, 0, containerMiB * MiB);
        Assert.DoesNotContain("OutOfMemory", cluster.Logs, StringComparison.Ordinal);

        Task AttackAsync(string secret, int sessions, (byte[] Frame, int Copies)[] frames) =>
            Task.WhenAll(Enumerable.Range(0, sessions).Select(_ => Task.Run(() => SendAsync(secret, frames))));

        async Task SendAsync(string secret, (byte[] Frame, int Copies)[] frames)
        {
            await using var client = new ForgingClient(secret, cluster.Addresses[0]);
            foreach (var (frame, copies) in frames)
                await client.SendAsync(frame, copies, timeout.Token);
        }
    }

    [Fact]
    public async Task Node_accepts_the_largest_requests_of_the_client_library()
    {
        var options = new ProcessClusterOptions
        {
            Votes = [1],
            Settings = Settings,
            ClientSecret = TestSecrets.Clients,
        };
        await using var cluster = await ProcessCluster.StartAsync(options);
        var client = cluster.Client.WithTimeout(Polling.Timeout);
        var keys = Enumerable.Range(0, CommitRecord.MaxKeys).Select(i => $"{i}").ToArray();
        var value = new byte[(16 * MiB / keys.Length) - 2 * CommitRecord.MaxWriteOverheadBytes];

        await client.ExecuteAsync(new Txn().Then([.. keys.Select(key => TxnOperation.Put(key, value))]));

        Assert.Equal(value.Length, (await client.GetAsync(keys[^1]))!.Value.Length);
        await using var reader = await FirecloudClient.ConnectAsync(
            cluster.Addresses,
            new FirecloudClientOptions { Secret = ReaderSecret }
        );
        var refusal = await Assert.ThrowsAsync<FirecloudRefusedException>(() =>
            reader.WithTimeout(Polling.Timeout).PutAsync("key", new byte[MiB])
        );
        Assert.Equal(RefusalReason.PermissionDenied, refusal.Reason);
    }
}
