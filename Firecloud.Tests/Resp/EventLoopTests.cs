// Tests the Redis server's socket layer over a loopback connection, and that expensive work stays off the event loop thread.
using System.Buffers;
using System.IO.Pipelines;
using System.Net;
using System.Net.Sockets;
using Firecloud.Common.Dispatching;
using Firecloud.Server.Access;
using Firecloud.Server.Resp.Sockets;
using Firecloud.TestSupport.Clusters;
using Microsoft.AspNetCore.Connections;
using Xunit;

namespace Firecloud.Tests.Resp;

public sealed class EventLoopTests : IAsyncLifetime, IDisposable
{
    private const int ReadAheadBytes = 16 * 1024;

    private static readonly TimeSpan MaxWait = TimeSpan.FromSeconds(30);

    // This is much more than the kernel's buffers hold.
    private readonly byte[] _large = [.. Enumerable.Range(0, 2 << 20).Select(i => (byte)(i % 251))];
    private readonly Socket _client = new(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
    private IConnectionListener _listener = null!;
    private EventLoopConnection _connection = null!;

    private PipeScheduler Loop => _connection.Features.Get<PipeScheduler>()!;

    public async Task InitializeAsync()
    {
        _listener = await new EventLoopTransport(ReadAheadBytes).BindAsync(new IPEndPoint(IPAddress.Loopback, 0));
        _client.ReceiveBufferSize = 64 * 1024;
        await _client.ConnectAsync(_listener.EndPoint);
        _connection = (EventLoopConnection)(await _listener.AcceptAsync())!;
        _connection.Socket.SendBufferSize = 64 * 1024;
    }

    public async Task DisposeAsync()
    {
        await _connection.DisposeAsync();
        await _listener.DisposeAsync().AsTask().WaitAsync(MaxWait);
    }

    public void Dispose() => _client.Dispose();

    [LinuxFact]
    public async Task Connection_stops_reading_at_the_read_ahead_limit_and_then_delivers_all_input_in_order()
    {
        var sending = _client.SendAsync(_large);
        await Polling.UntilAsync(() => CountBufferedBytes() >= ReadAheadBytes && _connection.Socket.Available > 0);
        for (var i = 0; i < 10; i++)
            await RunOnLoopAsync(() => { });
        Assert.InRange(CountBufferedBytes(), ReadAheadBytes, 2 * ReadAheadBytes);
        var received = new byte[_large.Length];
        await _connection.Input.AsStream().ReadExactlyAsync(received).AsTask().WaitAsync(MaxWait);
        Assert.Equal(_large.Length, await sending);
        Assert.True(_large.AsSpan().SequenceEqual(received));
    }

    [LinuxFact]
    public async Task Connection_sends_a_large_response_in_order_to_a_slow_reader_that_has_closed_its_sending_side()
    {
        var stream = new NetworkStream(_client);
        await stream.WriteAsync("last"u8.ToArray());
        _client.Shutdown(SocketShutdown.Send);
        await Polling.UntilAsync(() => _connection.ConnectionClosed.IsCancellationRequested);
        Assert.Equal("last"u8.ToArray(), await ReadToEndAsync(_connection.Input.AsStream()));
        Assert.True(_connection.Socket.Connected);
        var flush = StartBlockedFlush();
        var receiving = ReadToEndAsync(stream);
        Assert.False((await flush).IsCompleted);
        await _connection.DisposeAsync();
        var received = await receiving;
        Assert.True(_large.AsSpan().SequenceEqual(received));
    }

    [LinuxFact]
    public async Task Connection_ends_the_read_and_the_flush_when_the_client_resets()
    {
        var reading = ReadToEndAsync(_connection.Input.AsStream());
        _client.Close(timeout: 0);
        await reading;
        Assert.True(_connection.ConnectionClosed.IsCancellationRequested);
        Assert.False(_connection.Socket.Connected);
        Assert.True((await _connection.Output.WriteAsync(_large).AsTask().WaitAsync(MaxWait)).IsCompleted);
    }

    [LinuxFact]
    public async Task Connection_ends_a_pending_flush_when_the_client_resets()
    {
        var flush = StartBlockedFlush();
        _client.Close(timeout: 0);
        Assert.True((await flush).IsCompleted);
    }

    [LinuxFact]
    public async Task Abort_ends_a_pending_flush_and_a_pending_read_and_resets_the_connection()
    {
        var (flush, reading) = (StartBlockedFlush(), ReadToEndAsync(_connection.Input.AsStream()));
        _connection.Abort(new ConnectionAbortedException("The test has aborted the connection."));
        Assert.True((await flush).IsCompleted);
        await Assert.ThrowsAsync<ConnectionAbortedException>(() => reading);
        await Assert.ThrowsAsync<IOException>(() => ReadToEndAsync(new NetworkStream(_client)));
    }

    [LinuxFact]
    public async Task Abort_discards_input_that_arrives_before_the_loop_closes_the_socket()
    {
        var reading = _connection.Input.ReadAsync().AsTask().WaitAsync(MaxWait);
        await RunOnLoopAsync(() =>
        {
            _connection.Abort(new ConnectionAbortedException("The test has aborted the connection."));
            _client.Send("FLUSHALL\r\n"u8);
            _connection.Socket.Poll(MaxWait, SelectMode.SelectRead);
        });
        await Assert.ThrowsAsync<ConnectionAbortedException>(() => reading);
    }

    [LinuxFact]
    public async Task Disposing_the_listener_ends_pending_accepts_and_its_threads_but_lets_an_open_connection_close()
    {
        Thread? thread = null;
        await RunOnLoopAsync(() => thread = Thread.CurrentThread);
        var accepting = _listener.AcceptAsync().AsTask();
        await _listener.DisposeAsync();
        Assert.Null(await accepting.WaitAsync(MaxWait));
        Assert.True(thread!.Join(MaxWait));
        await _connection.DisposeAsync();
        Assert.Empty(await ReadToEndAsync(new NetworkStream(_client)));
        await Polling.UntilAsync(() => _connection.Socket.SafeHandle.IsClosed);
    }

    [LinuxFact]
    public async Task Server_runs_expensive_pipelined_commands_and_connection_cleanup_outside_the_event_loop()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", 1);
        var (server, transport) = (cluster.Resp(0), new RecordingTransport(_connection));
        _connection.Transport = transport;
        var endedOnLoop = Task.Run(() => server.Admission.HoldSlotAsync(_connection, connection => server.ServeAsync(connection)))
            .ContinueWith(
                _ => InlineWorkQueue.IsInlineThread,
                CancellationToken.None,
                TaskContinuationOptions.ExecuteSynchronously,
                TaskScheduler.Default
            );
        using var reader = new StreamReader(new NetworkStream(_client));
        for (var i = 0; i < 20; i++)
        {
            await _client.SendAsync("GET k\r\nCLIENT TRACKING OFF\r\n"u8.ToArray());
            Assert.Equal("$-1", await reader.ReadLineAsync().WaitAsync(MaxWait));
            Assert.Equal("+OK", await reader.ReadLineAsync().WaitAsync(MaxWait));
            Assert.False(transport.WroteLastOnLoop);
        }
        await Polling.UntilAsync(() => server.Clients.Active.Single().IsWaiting);
        _client.Close(timeout: 0);
        Assert.False(await endedOnLoop.WaitAsync(MaxWait));
    }

    [LinuxFact]
    public async Task TLS_session_decrypts_only_small_input_on_the_event_loop()
    {
        var transport = new HandshakeTransport(_connection, new HandshakeQueue()) { IsEstablished = true };
        foreach (var (bytes, expected) in new[] { (100, true), (8000, false) })
        {
            var reading = IsReadOnLoopAsync();
            await _client.SendAsync(new byte[bytes]);
            Assert.Equal(expected, await reading.WaitAsync(MaxWait));
        }

        async Task<bool> IsReadOnLoopAsync()
        {
            var read = await transport.ReadAsync().ConfigureAwait(false);
            transport.AdvanceTo(read.Buffer.End);
            return InlineWorkQueue.IsInlineThread;
        }
    }

    private static async Task<byte[]> ReadToEndAsync(Stream stream)
    {
        using var bytes = new MemoryStream();
        await using (stream)
            await stream.CopyToAsync(bytes).WaitAsync(MaxWait);
        return bytes.ToArray();
    }

    private Task<FlushResult> StartBlockedFlush()
    {
        _connection.Output.Write(_large);
        var flush = _connection.Output.FlushAsync().AsTask();
        Assert.False(flush.IsCompleted);
        return flush.WaitAsync(MaxWait);
    }

    private long CountBufferedBytes()
    {
        if (!_connection.Input.TryRead(out var read))
            return 0;
        var length = read.Buffer.Length;
        _connection.Input.AdvanceTo(read.Buffer.Start);
        return length;
    }

    private Task RunOnLoopAsync(Action action)
    {
        var task = new Task(action, TaskCreationOptions.RunContinuationsAsynchronously);
        Loop.Schedule(_ => task.RunSynchronously(TaskScheduler.Default), null);
        return task.WaitAsync(MaxWait);
    }

    private sealed class RecordingTransport(IDuplexPipe inner) : PipeWriter, IDuplexPipe
    {
        public bool WroteLastOnLoop { get; private set; }

        public PipeReader Input => inner.Input;

        public PipeWriter Output => this;

        public override void Advance(int bytes)
        {
            WroteLastOnLoop = InlineWorkQueue.IsInlineThread;
            inner.Output.Advance(bytes);
        }

        public override Memory<byte> GetMemory(int sizeHint = 0) => inner.Output.GetMemory(sizeHint);

        public override Span<byte> GetSpan(int sizeHint = 0) => inner.Output.GetSpan(sizeHint);

        public override ValueTask<FlushResult> FlushAsync(CancellationToken cancellationToken = default) =>
            inner.Output.FlushAsync(cancellationToken);

        public override void Complete(Exception? exception = null) => inner.Output.Complete(exception);

        public override void CancelPendingFlush() => inner.Output.CancelPendingFlush();
    }
}
