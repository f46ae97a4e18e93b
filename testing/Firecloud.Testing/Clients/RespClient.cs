using System.Globalization;
using System.Net.Sockets;
using System.Text;

namespace Firecloud.Testing;

/// <summary>One connection to a server of the Redis protocol, with nothing between the test and its bytes.</summary>
internal sealed class RespClient : IAsyncDisposable
{
    private readonly TcpClient _tcp;
    private readonly Stream _stream;
    private readonly byte[] _buffer = new byte[16 << 10];
    private int _read;
    private int _filled;

    private RespClient(TcpClient tcp, Stream stream) => (_tcp, _stream) = (tcp, stream);

    public Socket Socket => _tcp.Client;

    /// <summary>Connects.</summary>
    /// <param name="host">An address.</param>
    /// <param name="port">The port.</param>
    /// <param name="wrap">Puts TLS around the stream; null for none.</param>
    /// <param name="cancellationToken">Gives up.</param>
    /// <exception cref="SocketException">Nobody listens.</exception>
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

    /// <summary>Asks a server on this machine one thing by a connection of its own.</summary>
    public static async Task<RespReply> AskOnceAsync(int port, params string[] words)
    {
        using var late = new CancellationTokenSource(TimeSpan.FromSeconds(10));
        await using var client = await ConnectAsync("127.0.0.1", port, cancellationToken: late.Token);
        return await client.AskAsync(words, late.Token);
    }

    /// <summary>A command as it is sent.</summary>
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

    /// <summary>Sends a command and reads its answer.</summary>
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

    /// <summary>The next answer; null where the server has closed the connection before it.</summary>
    /// <exception cref="FormatException">What came is none.</exception>
    /// <exception cref="IOException">The connection broke.</exception>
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
                throw new FormatException($"'{line}' begins no answer.");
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
            items[i] = await ReadAsync(cancellationToken) ?? throw new EndOfStreamException("An answer ends half way.");
        return items;
    }

    private async ValueTask<byte[]> BulkAsync(int length, CancellationToken cancellationToken)
    {
        var bytes = new byte[length + 2];
        for (var done = 0; done < bytes.Length; )
        {
            if (_read == _filled && !await FillAsync(cancellationToken))
                throw new EndOfStreamException("An answer ends half way.");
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
