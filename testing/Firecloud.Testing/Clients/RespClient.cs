using System.Globalization;
using System.Net.Sockets;
using System.Text;

namespace Firecloud.Testing;

/// <summary>A minimal Redis protocol (RESP) connection that gives tests direct control over the bytes sent.</summary>
internal sealed class RespClient : IAsyncDisposable
{
    private readonly TcpClient _tcp;
    private readonly Stream _stream;
    private readonly byte[] _buffer = new byte[16 << 10];
    private int _read;
    private int _filled;

    private RespClient(TcpClient tcp, Stream stream) => (_tcp, _stream) = (tcp, stream);

    public Socket Socket => _tcp.Client;

    /// <summary>Connects to a RESP server.</summary>
    /// <param name="host">The server's host name or IP address.</param>
    /// <param name="port">The server's TCP port.</param>
    /// <param name="wrap">A function that wraps the stream in TLS, or null for a plain connection.</param>
    /// <param name="cancellationToken">A token that cancels the connection attempt.</param>
    /// <exception cref="SocketException">No server is listening on the port.</exception>
    public static async Task<RespClient> ConnectAsync(
        string host,
        int port,
        Func<Stream, Task<Stream>>? wrap = null,
        CancellationToken cancellationToken = default
    )
    {
        var tcp = new TcpClient { NoDelay = true };
        try
        {
            await tcp.ConnectAsync(host, port, cancellationToken);
            return new RespClient(tcp, wrap is null ? tcp.GetStream() : await wrap(tcp.GetStream()));
        }
        catch
        {
            tcp.Dispose();
            throw;
        }
    }

    /// <summary>Sends one command to a local server over a new connection and returns the reply.</summary>
    public static async Task<RespReply> AskOnceAsync(int port, params string[] words)
    {
        using var late = new CancellationTokenSource(TimeSpan.FromSeconds(10));
        await using var client = await ConnectAsync("127.0.0.1", port, cancellationToken: late.Token);
        return await client.AskAsync(words, late.Token);
    }

    /// <summary>Encodes a command as a RESP array of bulk strings.</summary>
    public static byte[] Bytes(params byte[][] words)
    {
        using var bytes = new MemoryStream();
        bytes.Write(Encoding.ASCII.GetBytes($"*{words.Length}\r\n"));
        foreach (var word in words)
        {
            bytes.Write(Encoding.ASCII.GetBytes($"${word.Length}\r\n"));
            bytes.Write(word);
            bytes.Write("\r\n"u8);
        }
        return bytes.ToArray();
    }

    /// <inheritdoc cref="Bytes(byte[][])"/>
    public static byte[] Bytes(params string[] words) => Bytes([.. words.Select(Encoding.UTF8.GetBytes)]);

    /// <summary>Sends a command and reads its reply.</summary>
    /// <exception cref="IOException">The server closed the connection.</exception>
    public async Task<RespReply> AskAsync(string[] words, CancellationToken cancellationToken)
    {
        await SendAsync(Bytes(words), cancellationToken);
        return await ReadAsync(cancellationToken) ?? throw new IOException("The server closed the connection.");
    }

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
        if (await LineAsync(cancellationToken) is not { Length: > 0 } line)
            return null;
        var (kind, rest) = (line[0], line[1..]);
        switch (kind)
        {
            case '+' or '-' or ':' or ',' or '#':
                return new RespReply(kind, Encoding.UTF8.GetBytes(rest), []);
            case '_':
                return new RespReply(kind, null, []);
            case '$' or '*' when rest == "-1":
                return new RespReply(kind, null, []);
            case '$':
                return new RespReply(kind, await BulkAsync(Number(rest), cancellationToken), []);
            case '=':
                return new RespReply(kind, (await BulkAsync(Number(rest), cancellationToken))[4..], []);
            case '*' or '~' or '>':
                return new RespReply(kind, [], await ManyAsync(Number(rest), cancellationToken));
            case '%':
                return new RespReply(kind, [], await ManyAsync(2 * Number(rest), cancellationToken));
            default:
                throw new FormatException($"The line '{line}' is not the start of a RESP reply.");
        }
    }

    public async ValueTask DisposeAsync()
    {
        await _stream.DisposeAsync();
        _tcp.Dispose();
    }

    private async ValueTask<RespReply[]> ManyAsync(int count, CancellationToken cancellationToken)
    {
        var items = new RespReply[count];
        for (var i = 0; i < count; i++)
            items[i] = await ReadAsync(cancellationToken) ?? throw new EndOfStreamException("The connection closed in the middle of a reply.");
        return items;
    }

    private async ValueTask<byte[]> BulkAsync(int length, CancellationToken cancellationToken)
    {
        var bytes = new byte[length + 2];
        for (var done = 0; done < bytes.Length; )
        {
            if (_read == _filled && !await FillAsync(cancellationToken))
                throw new EndOfStreamException("The connection closed in the middle of a reply.");
            var part = Math.Min(_filled - _read, bytes.Length - done);
            _buffer.AsSpan(_read, part).CopyTo(bytes.AsSpan(done));
            (_read, done) = (_read + part, done + part);
        }
        return bytes[..^2];
    }

    private async ValueTask<string> LineAsync(CancellationToken cancellationToken)
    {
        var line = new List<byte>();
        while (_read < _filled || await FillAsync(cancellationToken))
        {
            var next = _buffer[_read++];
            if (next == '\n')
                return Encoding.UTF8.GetString([.. line]).TrimEnd('\r');
            line.Add(next);
        }
        return "";
    }

    private async ValueTask<bool> FillAsync(CancellationToken cancellationToken)
    {
        (_read, _filled) = (0, await _stream.ReadAsync(_buffer, cancellationToken));
        return _filled > 0;
    }

    private static int Number(string text) => int.Parse(text, CultureInfo.InvariantCulture);
}
