using System.Collections.Concurrent;
using System.Net;
using System.Net.Sockets;
using System.Text;
using Firecloud.Native;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Native;

/// <summary>Tests the client of the native kv739 library against fake servers with scripted responses.</summary>
public sealed class TextClientTests : IDisposable
{
    private const int LongTimeoutMs = 120_000;

    private readonly FakeServer[] _servers = [new(), new(), new(), new()];
    private readonly List<TextClient> _clients = [];

    public void Dispose()
    {
        foreach (var client in _clients)
            client.Dispose();
        foreach (var server in _servers)
            server.Dispose();
    }

    [Fact]
    public void TextClient_prefers_the_server_that_responded_most_recently()
    {
        var client = CreateClient();
        Assert.Equal(0, FindFirstContactedServer(client));
        SetServerFailed(client, 0, failed: true);
        Assert.Equal(1, FindFirstContactedServer(client));
        SetServerFailed(client, 0, failed: false);
        _servers[2].Response = "OK [ID] [c]";
        Assert.Equal("c", Get(client));
        _servers[2].Response = null;
        Assert.Equal(2, FindFirstContactedServer(client));
        SetServerFailed(client, 2, failed: true);
        Assert.Equal(3, FindFirstContactedServer(client));
        SetServerFailed(client, 3, failed: true);
        Assert.Equal(0, FindFirstContactedServer(client));
    }

    [Fact]
    public void TextClient_sends_the_same_request_from_the_same_address_to_each_server_in_turn()
    {
        _servers[3].Response = "OK [ID] [old]";
        Span<byte> old = stackalloc byte[2048];
        Assert.Equal(3, CreateClient().Put("key"u8, "value"u8, old));
        Assert.Equal("old", Encoding.UTF8.GetString(old[..3]));
        Assert.All(_servers, s => Assert.NotEmpty(s.Received));
        var (text, from) = Assert.Single(_servers.SelectMany(s => s.Received).Distinct());
        Assert.Matches(@"^PUT \[key\] \[value\] \[\d+\]$", text);
        Assert.Equal(IPAddress.Loopback, from.Address);
    }

    [Fact]
    public async Task TextClient_uses_a_unique_request_ID_for_every_call()
    {
        foreach (var server in _servers)
            server.Response = "OK [ID] []";
        var (firstClient, secondClient) = (CreateClient(), CreateClient());
        await Task.WhenAll(
            Enumerable
                .Range(0, 8)
                .Select(t =>
                    Task.Run(() =>
                    {
                        for (var i = 0; i < 100; i++)
                            Assert.Equal("", Get(t % 2 == 0 ? firstClient : secondClient));
                    })
                )
        );
        Assert.Equal(800, _servers.SelectMany(s => s.Received).Select(h => h.Text).Distinct().Count());
    }

    [Fact]
    public void TextClient_tries_the_next_server_after_a_failure_response()
    {
        for (var i = 0; i < 3; i++)
            _servers[i].Response = "FL [ID]";
        _servers[3].Response = "OK [ID] [yes]";
        Assert.Equal("yes", Get(CreateClient()));
    }

    [Fact]
    public async Task TextClient_fails_before_the_timeout_when_all_servers_return_a_failure()
    {
        foreach (var server in _servers)
            server.Response = "FL [ID]";
        var client = CreateClient((int)Polling.LongTimeout.TotalMilliseconds);
        Assert.Null(await Task.Run(() => Get(client)).WaitAsync(Polling.Timeout));
        Assert.All(_servers, s => Assert.NotEmpty(s.Received));
    }

    [Fact]
    public void TextClient_fails_when_no_server_responds_within_the_timeout()
    {
        Assert.Null(Get(CreateClient(200)));
        Assert.All(_servers, s => Assert.NotEmpty(s.Received));
    }

    [Fact]
    public void TextClient_retransmits_a_request_that_was_lost()
    {
        _servers[2].Response = "OK [ID] [late]";
        _servers[2].DatagramsToIgnore = 2;
        Assert.Equal("late", Get(CreateClient()));
        Assert.True(_servers[2].Received.Count >= 3);
    }

    [Fact]
    public void TextClient_retry_delay_grows_from_8_ms_to_a_maximum_of_400_ms()
    {
        Assert.Equal([8, 13, 50, 100, 200, 400, 400], Enumerable.Range(0, 7).Select(TextClient.GetRetryDelayMs));
    }

    [Fact]
    public void TextClient_ignores_a_server_that_is_marked_as_failed()
    {
        var client = CreateClient(500);
        _servers[0].Response = "OK [ID] [a]";
        // Mark the server as failed after it has received the request but before it responds.
        _servers[0].BeforeResponse = () => SetServerFailed(client, 0, failed: true);
        Assert.Null(Get(client));
        var receivedCount = _servers[0].Received.Count;
        _servers[1].Response = "OK [ID] [b]";
        Assert.Equal("b", Get(client));
        Assert.Equal(receivedCount, _servers[0].Received.Count);
    }

    [Fact]
    public void TextClient_sends_nothing_when_all_servers_are_marked_as_failed()
    {
        var client = CreateClient();
        for (var i = 0; i < 4; i++)
            SetServerFailed(client, i, failed: true);
        Assert.Null(Get(client));
        Assert.Equal(-1, client.Put("k"u8, "v"u8, new byte[2048]));
        Assert.All(_servers, s => Assert.Empty(s.Received));
        client.SetServerFailed("127.0.0.1:1"u8, failed: false);
        Assert.Null(Get(client));
    }

    [Theory]
    [InlineData("OK [1] [wrong id]")]
    [InlineData("OK [ID] [no end")]
    [InlineData("ER [ID]")]
    [InlineData("")]
    public void TextClient_ignores_malformed_responses_and_responses_with_the_wrong_ID(string text)
    {
        foreach (var server in _servers)
            server.Response = text + "\nOK [ID] [valid]";
        Assert.Equal("valid", Get(CreateClient()));
    }

    [Fact]
    public void TextClient_ignores_a_response_from_an_unknown_address()
    {
        using var unknownServer = new FakeServer();
        foreach (var server in _servers)
            server.FirstResponseSender = unknownServer;
        foreach (var server in _servers)
            server.Response = "OK [ID] [spoofed]\nOK [ID] [valid]";
        Assert.Equal("valid", Get(CreateClient()));
        // Wait for the responses to retransmissions, which still need the socket of the unknown server.
        foreach (var server in _servers)
            _ = server.Received;
    }

    [Fact]
    public void TextClient_fails_when_the_returned_value_contains_a_null_byte()
    {
        foreach (var server in _servers)
            server.Response = "OK [ID] [a\0b]";
        Assert.Null(Get(CreateClient()));
    }

    [Fact]
    public void TextClient_rejects_invalid_keys_and_values_without_sending_a_request()
    {
        var client = CreateClient();
        Assert.Equal(-1, client.Get(""u8, new byte[2048]));
        Assert.Equal(-1, client.Get("a]"u8, new byte[2048]));
        Assert.Equal(-1, client.Put("k"u8, new byte[2049], new byte[2048]));
        Assert.Equal(-1, client.Put(new byte[129], "v"u8, new byte[2048]));
        Assert.All(_servers, s => Assert.Empty(s.Received));
    }

    [Theory]
    [InlineData("127.0.0.1:1", true)]
    [InlineData("localhost:65535", true)]
    [InlineData("127.0.0.1", false)]
    [InlineData("127.0.0.1:", false)]
    [InlineData(":1", false)]
    [InlineData("127.0.0.1:0", false)]
    [InlineData("127.0.0.1:65536", false)]
    [InlineData("127.0.0.1:1x", false)]
    [InlineData("127.0.0.1:+1", false)]
    [InlineData("0.0.0.0:1", false)]
    [InlineData("224.0.0.1:1", false)]
    [InlineData("[::1]:1", false)]
    [InlineData("::1:1", false)]
    [InlineData("", false)]
    public void ServerEndpoint_TryCreate_requires_a_unicast_IPv4_host_and_a_valid_port(string name, bool isValid) =>
        Assert.Equal(isValid, ServerEndpoint.TryCreate(Encoding.UTF8.GetBytes(name)) is not null);

    [Fact]
    public void TextClient_TryCreate_rejects_an_invalid_server_list()
    {
        Assert.Null(TextClient.TryCreate([]));
        Assert.Null(TextClient.TryCreate(["127.0.0.1:1"u8.ToArray(), "127.0.0.2:1"u8.ToArray(), "127.0.0.1:01"u8.ToArray()]));
        var many = Enumerable.Range(1, TextClient.MaxServers + 1).Select(p => Encoding.UTF8.GetBytes($"127.0.0.1:{p}")).ToList();
        Assert.Null(TextClient.TryCreate(many));
        Assert.NotNull(TextClient.TryCreate(many[1..]));
    }

    private static string? Get(TextClient client)
    {
        var value = new byte[2048];
        var length = client.Get("key"u8, value);
        return length < 0 ? null : Encoding.UTF8.GetString(value.AsSpan(0, length));
    }

    // Returns the index of the server that the client contacts first. A short timeout keeps the client from trying a second
    // server. The loop retries if the timeout expires before any request is sent.
    private int FindFirstContactedServer(TextClient client)
    {
        var before = _servers.Select(s => s.Received.Count).ToArray();
        client.TimeoutMs = 5;
        while (true)
        {
            Assert.Null(Get(client));
            var contacted = Enumerable.Range(0, 4).Where(i => _servers[i].Received.Count > before[i]).ToList();
            if (contacted.Count == 0)
                continue;
            client.TimeoutMs = LongTimeoutMs;
            return Assert.Single(contacted);
        }
    }

    private void SetServerFailed(TextClient client, int server, bool failed) =>
        client.SetServerFailed(_servers[server].Name, failed);

    private TextClient CreateClient(int timeoutMs = LongTimeoutMs)
    {
        var client = TextClient.TryCreate([.. _servers.Select(s => s.Name)])!;
        client.TimeoutMs = timeoutMs;
        _clients.Add(client);
        return client;
    }

    /// <summary>
    /// A fake UDP server that records every datagram it receives and sends the configured response, if there is one.
    /// </summary>
    private sealed class FakeServer : IDisposable
    {
        private readonly UdpClient _socket = new(new IPEndPoint(IPAddress.Loopback, 0));
        private readonly BlockingCollection<bool> _drainSignals = [];
        private readonly List<(string Text, IPEndPoint From)> _received = [];
        private readonly Thread _thread;
        private volatile string? _response;
        private volatile Action? _beforeResponse;

        public FakeServer()
        {
            EndPoint = (IPEndPoint)_socket.Client.LocalEndPoint!;
            _thread = new Thread(Serve) { IsBackground = true };
            _thread.Start();
        }

        public IPEndPoint EndPoint { get; }

        public byte[] Name => Encoding.ASCII.GetBytes(EndPoint.ToString());

        /// <summary>
        /// Sets the datagrams to respond with, one per line. The text "ID" is replaced with the request ID. If null, the server
        /// does not respond.
        /// </summary>
        public string? Response
        {
            set => _response = value;
        }

        public Action? BeforeResponse
        {
            set => _beforeResponse = value;
        }

        /// <summary>Gets or sets the number of initial datagrams to which the server does not respond.</summary>
        public int DatagramsToIgnore { get; set; }

        /// <summary>
        /// Gets or sets the server that sends the first datagram of each response on behalf of this server. Tests use it to
        /// simulate a response from an unexpected address.
        /// </summary>
        public FakeServer? FirstResponseSender { get; set; }

        /// <summary>
        /// Gets all datagrams that were sent to this server so far. The getter first waits until the server has drained its
        /// socket.
        /// </summary>
        public IReadOnlyList<(string Text, IPEndPoint From)> Received
        {
            get
            {
                using var socket = new UdpClient(AddressFamily.InterNetwork);
                socket.Send("mark"u8, EndPoint);
                Assert.True(_drainSignals.TryTake(out _, LongTimeoutMs));
                lock (_received)
                    return [.. _received];
            }
        }

        public void Dispose()
        {
            // Send a stop datagram, because closing a socket does not wake a thread that is blocked in Receive.
            using (var socket = new UdpClient(AddressFamily.InterNetwork))
                socket.Send("end"u8, EndPoint);
            _thread.Join();
            _socket.Dispose();
            _drainSignals.Dispose();
        }

        private void Serve()
        {
            while (true)
            {
                var from = new IPEndPoint(IPAddress.Any, 0);
                var text = Encoding.UTF8.GetString(_socket.Receive(ref from));
                if (text == "end")
                    return;
                if (text == "mark")
                    _drainSignals.Add(true);
                else
                    HandleRequest(text, from);
            }
        }

        private void HandleRequest(string text, IPEndPoint from)
        {
            lock (_received)
            {
                _received.Add((text, from));
                if (_received.Count <= DatagramsToIgnore)
                    return;
            }
            if (_response is not { } response)
                return;
            _beforeResponse?.Invoke();
            var id = text[(text.LastIndexOf('[') + 1)..^1];
            var lines = response.Replace("ID", id, StringComparison.Ordinal).Split('\n');
            for (var i = 0; i < lines.Length; i++)
            {
                (i == 0 ? FirstResponseSender ?? this : this)._socket.Send(Encoding.UTF8.GetBytes(lines[i]), from);
            }
        }
    }
}
