using System.Net;
using System.Net.Sockets;
using System.Runtime.InteropServices;
using System.Text;

namespace Firecloud.TestSupport.Clients;

/// <summary>
/// A TLS client that can send what SslStream cannot, such as key updates. It needs OpenSSL 3, and does not verify the server.
/// Records are buffered until <see cref="FlushAsync"/>.
/// </summary>
internal sealed class RawTlsClient : IDisposable
{
    private const string Library = "libssl.so.3";
    private const int PendingBytesCommand = 10;
    private const int SetMaxVersionCommand = 124;
    private const int Tls12Version = 0x0303;

    private static readonly nint Context = SSL_CTX_new(TLS_client_method());

    // The small send buffer stops a flood from generating many more records than the server accepts.
    private readonly Socket _socket = new(SocketType.Stream, ProtocolType.Tcp) { NoDelay = true, SendBufferSize = 64 << 10 };
    private readonly nint _session = SSL_new(Context);
    private readonly nint _input = BIO_new(BIO_s_mem());
    private readonly nint _output = BIO_new(BIO_s_mem());
    private readonly byte[] _buffer = new byte[16 << 10];

    private RawTlsClient() => SSL_set_bio(_session, _input, _output);

    /// <summary>Connects to a local port, and completes the handshake.</summary>
    /// <exception cref="IOException">The server closed the connection.</exception>
    public static async Task<RawTlsClient> ConnectAsync(int port, CancellationToken cancellationToken, bool usesTls12 = false)
    {
        var client = new RawTlsClient();
        try
        {
            if (usesTls12)
                Require(SSL_ctrl(client._session, SetMaxVersionCommand, Tls12Version, 0) == 1);
            await client._socket.ConnectAsync(IPAddress.Loopback, port, cancellationToken);
            while (SSL_connect(client._session) != 1)
            {
                await client.FlushAsync(cancellationToken);
                if (!await client.ReceiveAsync(cancellationToken))
                    throw new IOException("The server closed the connection during the handshake.");
            }
            await client.FlushAsync(cancellationToken);
            return client;
        }
        catch
        {
            client.Dispose();
            throw;
        }
    }

    /// <summary>Adds a record with the given ASCII text.</summary>
    public void Write(string text) => Require(SSL_write(_session, Encoding.ASCII.GetBytes(text), text.Length) == text.Length);

    /// <summary>Adds TLS 1.3 key updates, each of which is a record without data.</summary>
    public void UpdateKeys(int count = 1)
    {
        for (var i = 0; i < count; i++)
            Require(SSL_key_update(_session, 0) == 1 && SSL_do_handshake(_session) == 1);
    }

    /// <summary>Adds a key update after every two characters, which is the highest rate that a node tolerates.</summary>
    public void WriteBetweenKeyUpdates(string text)
    {
        foreach (var pair in text.Chunk(2))
        {
            Write(new string(pair));
            UpdateKeys();
        }
    }

    /// <summary>Pads the following TLS 1.3 records to a multiple of the given size.</summary>
    public void PadRecords(int bytes) => Require(SSL_set_block_padding(_session, bytes) == 1);

    /// <summary>Adds the first message of a TLS 1.2 renegotiation.</summary>
    public void Renegotiate() => Require(SSL_renegotiate(_session) == 1 && SSL_do_handshake(_session) < 0);

    /// <summary>Sends the buffered records in one write.</summary>
    /// <exception cref="SocketException">The server closed the connection.</exception>
    public async Task FlushAsync(CancellationToken cancellationToken)
    {
        var bytes = new byte[BIO_ctrl(_output, PendingBytesCommand, 0, 0)];
        Require(bytes.Length == 0 || BIO_read(_output, bytes, bytes.Length) == bytes.Length);
        await _socket.SendAsync(bytes, cancellationToken);
    }

    /// <summary>Flushes, and reads until the text ends with the given suffix. Returns null if the connection closes.</summary>
    public async Task<string?> ExchangeAsync(string suffix, CancellationToken cancellationToken)
    {
        var text = "";
        try
        {
            await FlushAsync(cancellationToken);
            while (!text.EndsWith(suffix, StringComparison.Ordinal))
            {
                if (SSL_read(_session, _buffer, _buffer.Length) is > 0 and var length)
                    text += Encoding.ASCII.GetString(_buffer, 0, length);
                else if (!await ReceiveAsync(cancellationToken))
                    return null;
            }
            return text;
        }
        catch (SocketException)
        {
            return null;
        }
    }

    public void Dispose()
    {
        _socket.Dispose();
        SSL_free(_session);
    }

    private async Task<bool> ReceiveAsync(CancellationToken cancellationToken)
    {
        var length = await _socket.ReceiveAsync(_buffer, cancellationToken);
        return length > 0 && BIO_write(_input, _buffer, length) == length;
    }

    private static void Require(bool hasSucceeded)
    {
        if (!hasSucceeded)
            throw new InvalidOperationException("A call to OpenSSL failed.");
    }

    [DllImport(Library)]
    private static extern nint TLS_client_method();

    [DllImport(Library)]
    private static extern nint SSL_CTX_new(nint method);

    [DllImport(Library)]
    private static extern nint SSL_new(nint context);

    [DllImport(Library)]
    private static extern void SSL_free(nint session);

    [DllImport(Library)]
    private static extern void SSL_set_bio(nint session, nint input, nint output);

    [DllImport(Library)]
    private static extern nint SSL_ctrl(nint session, int command, nint number, nint argument);

    [DllImport(Library)]
    private static extern int SSL_connect(nint session);

    [DllImport(Library)]
    private static extern int SSL_do_handshake(nint session);

    [DllImport(Library)]
    private static extern int SSL_key_update(nint session, int requestsUpdate);

    [DllImport(Library)]
    private static extern int SSL_renegotiate(nint session);

    [DllImport(Library)]
    private static extern int SSL_set_block_padding(nint session, nint bytes);

    [DllImport(Library)]
    private static extern int SSL_read(nint session, byte[] buffer, int length);

    [DllImport(Library)]
    private static extern int SSL_write(nint session, byte[] buffer, int length);

    [DllImport(Library)]
    private static extern nint BIO_s_mem();

    [DllImport(Library)]
    private static extern nint BIO_new(nint method);

    [DllImport(Library)]
    private static extern nint BIO_ctrl(nint bio, int command, nint number, nint argument);

    [DllImport(Library)]
    private static extern int BIO_read(nint bio, byte[] buffer, int length);

    [DllImport(Library)]
    private static extern int BIO_write(nint bio, byte[] buffer, int length);
}
