using System.Globalization;
using System.Net.Sockets;
using System.Text;

namespace Firecloud.TestSupport.Clients;

/// <summary>A minimal Redis protocol (RESP) connection that gives tests direct control over the bytes sent.</summary>
internal sealed class RespClient : IAsyncDisposable
{
    private readonly TcpClient _tcp;
    private readonly Stream _stream;
    private readonly byte[] _buffer = new byte[16 << 10];
    private int _readPosition;
    private int _bufferedLength;

    private RespClient(TcpClient tcp, Stream stream) => (_tcp, _stream) = (tcp, stream);

    public Socket Socket => _tcp.Client;

    /// <summary>Connects to a RESP server.</summary>
    /// <param name="host">The server's host name or IP address.</param>
    /// <param name="port">The server's TCP port.</param>
    /// <param name="wrapStream">A function that wraps the stream in TLS, or null for a plain connection.</param>
    /// <param name="cancellationToken">A token that cancels the connection attempt.</param>
    /// <exception cref="SocketException">No server is listening on the port.</exception>
    public static async Task<RespClient> ConnectAsync(
        string host,
        int port,
        Func<Stream, Task<Stream>>? wrapStream = null,
        CancellationToken cancellationToken = default
    )
    {
        var tcp = new TcpClient { NoDelay = true };
        try
        {
            await tcp.ConnectAsync(host, port, cancellationToken);
            return new RespClient(tcp, wrapStream is null ? tcp.GetStream() : await wrapStream(tcp.GetStream()));
        }
        catch
        {
            tcp.Dispose();
            throw;
        }
    }

    /// <summary>Sends one command to a local server over a new connection and returns the reply.</summary>
    public static async Task<RespReply> ExecuteOnceAsync(int port, params string[] arguments)
    {
        using var timeout = new CancellationTokenSource(TimeSpan.FromSeconds(10));
        await using var client = await ConnectAsync("127.0.0.1", port, cancellationToken: timeout.Token);
        return await client.ExecuteAsync(arguments, timeout.Token);
    }

    /// <summary>Encodes a command as a RESP array of bulk strings.</summary>
    public static byte[] EncodeCommand(params byte[][] arguments)
    {
        using var bytes = new MemoryStream();
        bytes.Write(Encoding.ASCII.GetBytes($"*{arguments.Length}\r\n"));
        foreach (var argument in arguments)
        {
            bytes.Write(Encoding.ASCII.GetBytes($"${argument.Length}\r\n"));
            bytes.Write(argument);
            bytes.Write("\r\n"u8);
        }
        return bytes.ToArray();
    }

    /// <inheritdoc cref="EncodeCommand(byte[][])"/>
    public static byte[] EncodeCommand(params string[] arguments) => EncodeCommand([.. arguments.Select(Encoding.UTF8.GetBytes)]);

    /// <summary>Sends a command and reads its reply.</summary>
    /// <exception cref="IOException">The server closed the connection.</exception>
    public async Task<RespReply> ExecuteAsync(string[] arguments, CancellationToken cancellationToken)
    {
        await SendAsync(EncodeCommand(arguments), cancellationToken);
        return await ReadAsync(cancellationToken) ?? throw new IOException("The server closed the connection.");
    }

    /// <summary>Sends several commands in one write and then reads one reply for each command.</summary>
    /// <exception cref="IOException">The server closed the connection.</exception>
    public async Task<RespReply[]> PipelineAsync(string[][] commands, CancellationToken cancellationToken)
    {
        await SendAsync([.. commands.SelectMany(EncodeCommand)], cancellationToken);
        return await ReadAsync(commands.Length, cancellationToken);
    }

    /// <summary>Reads the given number of replies.</summary>
    /// <exception cref="IOException">The server closed the connection.</exception>
    public ValueTask<RespReply[]> ReadAsync(int count, CancellationToken cancellationToken) =>
        ReadItemsAsync(count, cancellationToken);

    public async Task SendAsync(byte[] bytes, CancellationToken cancellationToken)
    {
        await _stream.WriteAsync(bytes, cancellationToken);
        await _stream.FlushAsync(cancellationToken);
    }

    /// <summary>Reads the next reply, or returns null if the server has closed the connection.</summary>
    /// <exception cref="FormatException">The received data is not a valid RESP reply.</exception>
    /// <exception cref="IOException">The connection failed.</exception>
    public async ValueTask<RespReply?> ReadAsync(CancellationToken cancellationToken)
    {
        if (await ReadLineAsync(cancellationToken) is not { Length: > 0 } line)
            return null;
        var (kind, rest) = (line[0], line[1..]);
        switch (kind)
        {
            case '+' or '-' or ':' or ',' or '#' or '(':
                return new RespReply(kind, Encoding.UTF8.GetBytes(rest), []);
            case '_':
                return new RespReply(kind, null, []);
            case '$' or '*' when rest == "-1":
                return new RespReply(kind, null, []);
            case '$':
                return new RespReply(kind, await ReadBulkAsync(ParseLength(rest), cancellationToken), []);
            case '=':
                return new RespReply(kind, (await ReadBulkAsync(ParseLength(rest), cancellationToken))[4..], []);
            case '*' or '~' or '>':
                return new RespReply(kind, [], await ReadItemsAsync(ParseLength(rest), cancellationToken));
            case '%':
                return new RespReply(kind, [], await ReadItemsAsync(2 * ParseLength(rest), cancellationToken));
            default:
                throw new FormatException($"The line '{line}' is not the start of a RESP reply.");
        }
    }

    public async ValueTask DisposeAsync()
    {
        await _stream.DisposeAsync();
        _tcp.Dispose();
    }

    private async ValueTask<RespReply[]> ReadItemsAsync(int count, CancellationToken cancellationToken)
    {
        var items = new RespReply[count];
        for (var i = 0; i < count; i++)
            items[i] = await ReadAsync(cancellationToken)
                ?? throw new EndOfStreamException("The connection closed in the middle of a reply.");
        return items;
    }

    private async ValueTask<byte[]> ReadBulkAsync(int length, CancellationToken cancellationToken)
    {
        var bytes = new byte[length + 2];
        for (var copied = 0; copied < bytes.Length; )
        {
            if (_readPosition == _bufferedLength && !await FillAsync(cancellationToken))
                throw new EndOfStreamException("The connection closed in the middle of a reply.");
            var chunkLength = Math.Min(_bufferedLength - _readPosition, bytes.Length - copied);
            _buffer.AsSpan(_readPosition, chunkLength).CopyTo(bytes.AsSpan(copied));
            (_readPosition, copied) = (_readPosition + chunkLength, copied + chunkLength);
        }
        return bytes[..^2];
    }

    private async ValueTask<string> ReadLineAsync(CancellationToken cancellationToken)
    {
        var line = new List<byte>();
        while (_readPosition < _bufferedLength || await FillAsync(cancellationToken))
        {
            var next = _buffer[_readPosition++];
            if (next == '\n')
                return Encoding.UTF8.GetString([.. line]).TrimEnd('\r');
            line.Add(next);
        }
        return "";
    }

    private async ValueTask<bool> FillAsync(CancellationToken cancellationToken)
    {
        (_readPosition, _bufferedLength) = (0, await _stream.ReadAsync(_buffer, cancellationToken));
        return _bufferedLength > 0;
    }

    private static int ParseLength(string text) => int.Parse(text, CultureInfo.InvariantCulture);
}
