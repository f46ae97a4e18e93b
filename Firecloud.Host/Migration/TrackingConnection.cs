using System.Globalization;
using System.Net;
using System.Net.Security;
using System.Net.Sockets;
using System.Security.Authentication;
using System.Text;
using System.Threading.Channels;
using Firecloud.Host.Backup;
using Firecloud.Protocol.Model;
using ConfigurationOptions = StackExchange.Redis.ConfigurationOptions;

namespace Firecloud.Host.Migration;

/// <summary>A RESP3 connection on which Redis reports the name of every key that changes, but not its database.</summary>
/// <remarks>StackExchange.Redis is unsuitable, because it reconnects silently, which loses reports.</remarks>
internal sealed class TrackingConnection : IDisposable
{
    private const int MaxBufferedBytes = 256 << 20;
    private const int NameOverheadBytes = 64;

    private static readonly TimeSpan ResponseTimeout = TimeSpan.FromSeconds(20);

    private readonly TcpClient _socket = new() { NoDelay = true };
    private readonly Channel<string> _responses = Channel.CreateUnbounded<string>(); // The first line of each response.
    private readonly Lock _lock = new();
    private Stream _stream = Stream.Null;
    private HashSet<Key> _names = [];
    private long _bufferedBytes;
    private bool _hasFlush;

    /// <summary>Connects and starts the reports.</summary>
    /// <returns>The error with which the server has refused, or null.</returns>
    /// <exception cref="IOException">The connection has failed.</exception>
    public async Task<string?> OpenAsync(ConfigurationOptions options)
    {
        try
        {
            await ConnectAsync(options).WaitAsync(ResponseTimeout);
        }
        catch (Exception e) when (e is SocketException or AuthenticationException or TimeoutException)
        {
            throw new IOException(e.Message, e);
        }
        new Thread(Receive) { IsBackground = true, Name = "redis-tracking" }.Start();
        string[] login = options.Password is [_, ..] password ? ["AUTH", options.User ?? "default", password] : [];
        return await SendAsync(["HELLO", "3", .. login]) ?? await SendAsync("CLIENT", "TRACKING", "ON", "BCAST");
    }

    /// <summary>Returns the reports since the previous call, which cover every write that completed before this call.</summary>
    /// <exception cref="IOException">The connection has failed or a buffer has overflowed, so reports are missing.</exception>
    public async Task<(HashSet<Key> Names, bool HasFlush)> TakeAsync()
    {
        // Redis sends its reports at the end of an iteration of its event loop, so they can follow the first response.
        if ((await SendAsync("PING") ?? await SendAsync("PING")) is { } error)
            throw new IOException(error);
        lock (_lock)
        {
            var reports = (_names, _hasFlush);
            _names = [];
            _bufferedBytes = 0;
            _hasFlush = false;
            return reports;
        }
    }

    /// <summary>Returns true if any of the named keys is written in any of the databases during the given time.</summary>
    /// <exception cref="IOException">The connection has failed.</exception>
    /// <exception cref="NotSupportedException">The server has refused a command.</exception>
    public async Task<bool> IsWrittenAsync(IEnumerable<int> databases, IReadOnlyCollection<Key> names, TimeSpan time)
    {
        foreach (var database in databases)
        {
            ThrowIfRefused(await SendAsync("SELECT", $"{database}"));
            ThrowIfRefused(
                GetError(
                    await ExecuteAsync([
                        [.. "WATCH"u8],
                        .. names.Select(name => name.Bytes ?? []),
                    ])
                )
            );
        }
        await Task.Delay(time);
        ThrowIfRefused(await SendAsync("MULTI"));
        var response = await ExecuteAsync([
            [.. "EXEC"u8],
        ]);
        ThrowIfRefused(GetError(response));
        return response != "*0";

        static void ThrowIfRefused(string? error)
        {
            if (error is not null)
                throw new NotSupportedException(error);
        }
    }

    public void Dispose()
    {
        _socket.Dispose();
        _stream.Dispose();
    }

    private static string? GetError(string response) => response.StartsWith('-') ? response[1..] : null;

    private static string ReadLine(Stream input)
    {
        var line = new StringBuilder();
        for (var next = input.ReadByte(); next != '\n'; next = input.ReadByte())
            line.Append(next >= 0 ? (char)next : throw new EndOfStreamException("The server has closed the connection."));
        return line.ToString().TrimEnd('\r');
    }

    // Returns a byte array for a bulk string, an object array for an aggregate, and null for any other value.
    private static object? ReadValue(Stream input, string header)
    {
        if (header is not [('$' or '*' or '>' or '%' or '~') and var type, not '-', ..])
            return null;
        var length = int.Parse(header.AsSpan(1), CultureInfo.InvariantCulture);
        if (type == '$')
        {
            var bytes = new byte[length];
            input.ReadExactly(bytes);
            ReadLine(input);
            return bytes;
        }
        var items = new object?[type == '%' ? 2 * length : length];
        for (var i = 0; i < items.Length; i++)
            items[i] = ReadValue(input, ReadLine(input));
        return items;
    }

    private async Task ConnectAsync(ConfigurationOptions options)
    {
        await _socket.Client.ConnectAsync(options.EndPoints[0]);
        _stream = new NetworkStream(_socket.Client);
        if (!options.Ssl)
            return;
        var tls = new SslStream(_stream);
        _stream = tls;
        var host = options.EndPoints[0] is DnsEndPoint name ? name.Host : $"{((IPEndPoint)options.EndPoints[0]).Address}";
        await tls.AuthenticateAsClientAsync(options.SslClientAuthenticationOptions!(host));
    }

    // Returns the error with which the server has refused the command, or null.
    private async Task<string?> SendAsync(params string[] command) =>
        GetError(await ExecuteAsync(Array.ConvertAll(command, Encoding.UTF8.GetBytes)));

    private async Task<string> ExecuteAsync(byte[][] command)
    {
        List<byte> request = [.. Encoding.UTF8.GetBytes($"*{command.Length}\r\n")];
        foreach (var argument in command)
            request.AddRange([.. Encoding.UTF8.GetBytes($"${argument.Length}\r\n"), .. argument, .. "\r\n"u8]);
        using var timeout = new CancellationTokenSource(ResponseTimeout);
        try
        {
            await _stream.WriteAsync(request.ToArray(), timeout.Token);
            return await _responses.Reader.ReadAsync(timeout.Token);
        }
        catch (Exception e) when (e is ChannelClosedException or OperationCanceledException or ObjectDisposedException)
        {
            throw new IOException("The connection is closed, or the server does not respond.", e);
        }
    }

    // Reads continuously, so that the reports do not accumulate in the memory of the server.
    private void Receive()
    {
        try
        {
            var input = new BufferedStream(_stream);
            while (true)
            {
                var header = ReadLine(input);
                var value = ReadValue(input, header);
                if (!header.StartsWith('>'))
                    _responses.Writer.TryWrite(header);
                else if (value is object?[] and [byte[] kind, var names] && kind.AsSpan().SequenceEqual("invalidate"u8))
                    Add((object?[]?)names);
            }
        }
        catch (Exception e) when (e is IOException or ObjectDisposedException or FormatException or NotSupportedException)
        {
            _responses.Writer.Complete();
            _socket.Dispose();
        }
    }

    // A report without names stands for a flush.
    private void Add(object?[]? names)
    {
        lock (_lock)
        {
            _hasFlush |= names is null;
            foreach (var name in names?.Cast<byte[]>() ?? [])
            {
                if (_names.Add(KeyState.ToKey(name)))
                    _bufferedBytes += name.Length + NameOverheadBytes;
            }
            if (_bufferedBytes > MaxBufferedBytes)
                throw new IOException($"The names of the changed keys exceed {MaxBufferedBytes} bytes.");
        }
    }
}
