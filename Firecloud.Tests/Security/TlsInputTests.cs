using System.Buffers;
using Firecloud.Actors.Settings;
using Firecloud.Server.Access;
using Firecloud.Server.Resp.Connections;
using Firecloud.Server.Web;
using Firecloud.Tests.Resp;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Microsoft.Extensions.Time.Testing;
using Xunit;

namespace Firecloud.Tests.Security;

/// <summary>Tests that the listeners limit and charge encrypted input, without affecting ordinary clients.</summary>
public sealed class TlsInputTests(TlsInputTests.Node node) : IClassFixture<TlsInputTests.Node>, IDisposable
{
    private const byte AlertType = 21;
    private const byte DataType = 23;
    private const string Ping = "PING\r\n";
    private const string Probe = "GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n";

    private readonly CancellationTokenSource _timeout = new(Polling.Timeout);

    private enum Target
    {
        BeforeLogin,
        AfterLogin,
        Http,
    }

    public void Dispose() => _timeout.Dispose();

    [LinuxFact]
    public async Task Listeners_close_a_connection_that_sends_many_key_updates()
    {
        foreach (var target in Enum.GetValues<Target>())
        {
            using var client = await ConnectAsync(target);
            client.UpdateKeys(1000);
            client.Write(GetRequest(target));
            Assert.Null(await client.ExchangeAsync("\n", _timeout.Token));
        }
    }

    [LinuxFact]
    public async Task Listeners_accept_a_key_update_with_each_request()
    {
        foreach (var target in Enum.GetValues<Target>())
        {
            using var client = await ConnectAsync(target);
            for (var i = 0; i < 3 * TlsRecordMeter.MaxRecordsWithoutData; i++)
            {
                client.UpdateKeys();
                client.Write(GetRequest(target));
                Assert.NotNull(await client.ExchangeAsync(GetResponseEnd(target), _timeout.Token));
            }
        }
    }

    [LinuxFact]
    public Task Listeners_throttle_key_updates_between_bytes_of_data() =>
        AssertThrottledAsync((client, text) => client.WriteBetweenKeyUpdates(text), bytes: 100);

    [LinuxFact]
    public Task Listeners_throttle_tiny_records() => AssertThrottledAsync(WriteTinyRecords, bytes: 4000);

    [LinuxFact]
    public Task Listeners_throttle_padded_records() =>
        AssertThrottledAsync(
            (client, text) =>
            {
                client.PadRecords(256);
                WriteTinyRecords(client, text);
            },
            bytes: 100
        );

    [LinuxFact]
    public async Task Server_closes_a_connection_that_renegotiates()
    {
        using var client = await ConnectAsync(Target.AfterLogin, usesTls12: true);
        client.Renegotiate();
        Assert.Null(await client.ExchangeAsync("\n", _timeout.Token));
    }

    [LinuxFact]
    public async Task Server_runs_a_pipeline_with_one_record_per_command_as_one_batch_without_throttling()
    {
        const int Commands = 2 * TlsRecordMeter.MaxRecordsPerScan;
        foreach (var usesTls12 in (bool[])[false, true])
        {
            using var client = await ConnectAsync(Target.AfterLogin, usesTls12);
            var key = $"counter{usesTls12}";
            for (var i = 0; i < Commands; i++)
                client.Write($"INCR {key}\r\n");
            // The server withholds this record at first, and must not wait for data behind it.
            if (!usesTls12)
                client.UpdateKeys();
            // The server discards a batch that contains an HTTP request, which reveals where the batch begins.
            using var discarded = await ConnectAsync(Target.AfterLogin, usesTls12);
            for (var i = 0; i < Commands / 4; i++)
                Array.ForEach(["INCR ", key, "\r", "\n"], discarded.Write);
            discarded.Write("Host: localhost\r\n");

            using (await RespFairnessTests.OccupyAsync(node.Resp.Context.Work))
            {
                Assert.Null(await discarded.ExchangeAsync("\n", _timeout.Token));
                Assert.StartsWith(
                    ":1\r\n",
                    await client.ExchangeAsync($":{Commands}\r\n", _timeout.Token),
                    StringComparison.Ordinal
                );
            }
        }
    }

    [Theory]
    [InlineData(AlertType, 2)]
    [InlineData(DataType, 17)]
    public void TlsRecordMeter_allows_a_burst_of_records_without_data_and_then_one_per_second(byte type, int bytes)
    {
        var time = new FakeTimeProvider();
        var meter = new TlsRecordMeter(time);
        meter.OnEstablished(hasKeyUpdates: true);
        Feed(meter, type, bytes, TlsRecordMeter.MaxRecordsWithoutData);
        for (var i = 0; i < 1000; i++)
        {
            time.Advance(TimeSpan.FromSeconds(1));
            Feed(meter, type, bytes, count: 1);
        }
        Assert.Null(meter.Violation);

        Feed(meter, type, bytes, count: 1);

        Assert.Contains("65 TLS records without data", meter.Violation, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData(1, TlsRecordMeter.MaxHandshakeRecords)]
    [InlineData(16 << 10, TlsRecordMeter.MaxHandshakeBytes / (16 << 10))]
    public void TlsRecordMeter_limits_the_size_of_a_handshake(int bytes, int maxCount)
    {
        var meter = new TlsRecordMeter(new FakeTimeProvider());
        Feed(meter, TlsRecordMeter.HandshakeType, bytes, maxCount);
        Assert.Null(meter.Violation);

        Feed(meter, TlsRecordMeter.HandshakeType, bytes, count: 1);

        Assert.Contains("handshake has at least", meter.Violation, StringComparison.Ordinal);
    }

    [Fact]
    public void TlsRecordMeter_rejects_the_header_format_of_SSL_2()
    {
        var meter = new TlsRecordMeter(new FakeTimeProvider());
        meter.Scan(new([0x80, 0x2e, 1, 3, 3]));
        Assert.Contains("type 128", meter.Violation, StringComparison.Ordinal);
    }

    private static string GetRequest(Target target) => target == Target.Http ? Probe : Ping;

    private static string GetResponseEnd(Target target) => target == Target.Http ? "0\r\n\r\n" : "\r\n";

    private static void WriteTinyRecords(RawTlsClient client, string text)
    {
        foreach (var character in text)
            client.Write($"{character}");
    }

    // The parts have three bytes, so that every header is split.
    private static void Feed(TlsRecordMeter meter, byte type, int bytes, int count)
    {
        byte[] record = [type, 3, 3, (byte)(bytes >> 8), (byte)bytes, .. new byte[bytes]];
        foreach (var part in Enumerable.Repeat(record, count).SelectMany(each => each).Chunk(3))
        {
            Assert.Equal(part.Length, meter.Scan(new ReadOnlySequence<byte>(part)));
            meter.Settle(account: null);
        }
    }

    // The text is part of a single request, so only its records can make the connection wait in the work queue.
    private async Task AssertThrottledAsync(Action<RawTlsClient, string> write, int bytes)
    {
        foreach (var target in Enum.GetValues<Target>())
        {
            var work = target == Target.Http ? node.Web.Work : node.Resp.Context.Work;
            using var client = await ConnectAsync(target);
            client.Write(target == Target.Http ? $"{Probe[..^2]}Name: " : "PING ");
            write(client, new string('x', bytes));
            client.Write("\r\n\r\n");
            Task<string?> response;
            using (await RespFairnessTests.OccupyAsync(work))
            {
                response = client.ExchangeAsync(GetResponseEnd(target), _timeout.Token);
                await Polling.UntilAsync(() => work.Count > 0);
                Assert.False(response.IsCompleted);
            }
            Assert.NotNull(await response);
        }
    }

    private async Task<RawTlsClient> ConnectAsync(Target target, bool usesTls12 = false)
    {
        var address = target == Target.Http ? node.Web.Address : node.Resp.Address;
        var client = await RawTlsClient.ConnectAsync(address.Port, _timeout.Token, usesTls12);
        if (target != Target.AfterLogin)
            return client;
        // Each connection has its own user, because a connection inherits the throttling of its user's earlier ones.
        client.Write($"AUTH {node.Users.Dequeue()} {node.Password}\r\n");
        Assert.Equal("+OK\r\n", await client.ExchangeAsync("\r\n", _timeout.Token));
        return client;
    }

    /// <summary>A node with TLS on both listeners.</summary>
    public sealed class Node : IAsyncLifetime
    {
        private InProcessCluster _cluster = null!;

        internal Queue<string> Users { get; } = new(Enumerable.Range(0, 16).Select(i => $"user{i}"));

        internal string Password { get; private set; } = "";

        internal RespServer Resp => _cluster.Resp(0);

        internal WebServer Web { get; private set; } = null!;

        private TestPki Pki { get; } = new();

        public async Task InitializeAsync()
        {
            (Password, var hash) = PasswordHash.Generate();
            var settings = $"""
                {Pki.GetSettings(Pki.IssueServer())}
                firecloud.http.listen = "127.0.0.1:0"
                firecloud.security.users = [{string.Join(", ", Users.Select(user => $"\"{user} {hash} write\""))}]
                """;
            _cluster = await InProcessCluster.StartWithRespAsync("", settings, [1]);
            Web = await _cluster.StartWebServerAsync(0);
        }

        public async Task DisposeAsync()
        {
            await _cluster.DisposeAsync();
            Pki.Dispose();
        }
    }
}
