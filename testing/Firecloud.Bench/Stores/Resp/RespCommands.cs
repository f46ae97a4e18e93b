using System.Buffers.Text;
using Firecloud.Bench.Load;

namespace Firecloud.Bench.Stores.Resp;

/// <summary>A buffer of encoded commands that have not been sent yet.</summary>
/// <param name="data">The keys and values.</param>
/// <param name="replicas">The number of replicas to WAIT for after each write, or 0 to send no WAIT command.</param>
internal sealed class RespCommands(Dataset data, int replicas)
{
    private byte[] _bytes = new byte[4096];
    private int _count;

    public int Count => _count;

    public ReadOnlySpan<byte> Bytes => _bytes.AsSpan(0, _count);

    public void Clear() => _count = 0;

    public void Write(Call call)
    {
        if (call.Kind == Kind.Get)
        {
            WriteRaw("*2\r\n$3\r\nGET\r\n"u8);
            WriteKey(call.Key);
            return;
        }
        WriteRaw("*3\r\n$3\r\nSET\r\n"u8);
        WriteKey(call.Key);
        WriteArgument(data.Value(call.Key));
        if (replicas == 0)
            return;
        WriteRaw("*3\r\n$4\r\nWAIT\r\n"u8);
        WriteNumber('$', 1);
        WriteNumber(replicas);
        WriteArgument("10000"u8);
    }

    private void WriteKey(int key)
    {
        WriteNumber('$', Dataset.KeyLength);
        data.WriteKey(key, GetSpan(Dataset.KeyLength + 2));
        _count += Dataset.KeyLength;
        WriteRaw("\r\n"u8);
    }

    private void WriteArgument(ReadOnlySpan<byte> argument)
    {
        WriteNumber('$', argument.Length);
        WriteRaw(argument);
        WriteRaw("\r\n"u8);
    }

    private void WriteNumber(char type, int number)
    {
        GetSpan(16)[0] = (byte)type;
        _count++;
        WriteNumber(number);
    }

    private void WriteNumber(int number)
    {
        Utf8Formatter.TryFormat(number, GetSpan(16), out var written);
        _count += written;
        WriteRaw("\r\n"u8);
    }

    private void WriteRaw(ReadOnlySpan<byte> text)
    {
        text.CopyTo(GetSpan(text.Length));
        _count += text.Length;
    }

    private Span<byte> GetSpan(int bytes)
    {
        if (_bytes.Length - _count < bytes)
            Array.Resize(ref _bytes, Math.Max(2 * _bytes.Length, _count + bytes));
        return _bytes.AsSpan(_count);
    }
}

/// <summary>The type and size of one RESP reply.</summary>
/// <param name="Type">The RESP type prefix: '+', '-', ':' or '$'.</param>
/// <param name="Number">The value of an integer reply, the length of a bulk string (-1 for null), or 0 for other types.</param>
/// <param name="Length">The total size of the encoded reply, in bytes.</param>
internal readonly record struct ReplyHeader(char Type, long Number, int Length);

/// <summary>Parses RESP2 replies other than arrays.</summary>
internal static class RespReplies
{
    /// <summary>Parses the reply at the start of the buffer. Returns false if the reply is incomplete.</summary>
    public static bool TryRead(ReadOnlySpan<byte> bytes, out ReplyHeader reply)
    {
        reply = default;
        var end = bytes.IndexOf((byte)'\n');
        if (end < 0)
            return false;
        var type = (char)bytes[0];
        long number = 0;
        if ((type is ':' or '$') && !Utf8Parser.TryParse(bytes[1..(end - 1)], out number, out _))
            type = '?'; // Mark the reply as malformed, so that the call fails.
        var length = end + 1 + (type == '$' && number >= 0 ? (int)number + 2 : 0);
        reply = new ReplyHeader(type, number, length);
        return bytes.Length >= length;
    }
}
