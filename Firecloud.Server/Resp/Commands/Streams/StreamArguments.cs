using Firecloud.Protocol.Collections;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Commands.Streams;

/// <summary>Reads the arguments of a stream command in order. It keeps the first error, and then reads nothing more.</summary>
/// <param name="call">The command.</param>
/// <param name="position">The position of the first argument to read.</param>
internal sealed class StreamArguments(CommandCall call, int position)
{
    public const string PolicySyntax = "[KEEPREF | DELREF | ACKED]";

    // Each pending entry repeats the names of its group and its consumer.
    private const int MaxNameBytes = 512;

    public CommandCall Call => call;

    public string? Error { get; private set; }

    public int Remaining => Error is null ? call.Count - position : 0;

    public void Fail(string error) => Error ??= error;

    public void Require(bool condition, string error) => Error ??= condition ? null : error;

    /// <summary>Skips the next argument if it is the given word and is followed by enough values.</summary>
    public bool TryRead(string word, int valueCount = 0)
    {
        var isMatch = Remaining > valueCount && call.Is(position, word);
        position += isMatch ? 1 : 0;
        return isMatch;
    }

    /// <summary>Reads the next argument if it is one of <see cref="PolicySyntax"/>, and returns null otherwise.</summary>
    public ReferencePolicy? TryReadPolicy() =>
        TryRead("KEEPREF") ? ReferencePolicy.Keep
        : TryRead("DELREF") ? ReferencePolicy.Delete
        : TryRead("ACKED") ? ReferencePolicy.RequireAcknowledged
        : null;

    public byte[] Read()
    {
        Require(Remaining > 0, RespErrors.Syntax);
        return Error is null ? call[position++] : [];
    }

    public byte[] ReadName()
    {
        var name = Read();
        if (name.Length > MaxNameBytes)
            Fail($"ERR A group or consumer name has {name.Length} bytes, but the limit is {MaxNameBytes}. Use a shorter name.");
        return name;
    }

    public long ReadInteger(string error = RespErrors.NotAnInteger)
    {
        Require(RespNumber.TryParse(Read(), out var number), error);
        return number;
    }

    public long ReadAtLeast(long minimum, string errorIfLower)
    {
        var number = ReadInteger();
        Require(number >= minimum, errorIfLower);
        return number;
    }

    public StreamId ReadId() => ParseId(Read());

    /// <summary>Reads arguments for as long as they are IDs.</summary>
    public List<StreamId> ReadIds()
    {
        List<StreamId> ids = [];
        for (; Remaining > 0 && StreamId.TryParse(call[position], out var id); position++)
            ids.Add(id);
        return ids;
    }

    /// <summary>Reads one end of a range, and converts it to an inclusive bound.</summary>
    public StreamId ReadBound(bool isEnd)
    {
        var text = Read();
        if (text is [(byte)'-' or (byte)'+'])
            return text[0] == '+' ? StreamId.Max : default;
        var isExclusive = text is [(byte)'(', ..];
        var id = ParseId(text.AsSpan(isExclusive ? 1 : 0), isEnd ? ulong.MaxValue : 0);
        if (!isExclusive)
            return id;
        Require(id != (isEnd ? default : StreamId.Max), isEnd ? StreamErrors.InvalidEnd : StreamErrors.InvalidStart);
        return new(isEnd ? id.Value - 1 : id.Value + 1);
    }

    public StreamId ParseId(ReadOnlySpan<byte> text, ulong defaultSequence = 0)
    {
        Require(StreamId.TryParse(text, out var id, defaultSequence), StreamErrors.InvalidId);
        return id;
    }

    public void RequireEnd(string error = RespErrors.Syntax) => Require(Remaining == 0, error);

    public void RequireEndOfSubcommand() =>
        RequireEnd($"ERR unknown subcommand or wrong number of arguments for '{call.Text(1)}'. Try {call.Spec.Name} HELP.");
}
