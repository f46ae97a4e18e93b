using Firecloud.Protocol.Collections;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Commands.Streams;

/// <summary>A stream that XREAD or XREADGROUP reads.</summary>
/// <param name="Key">The key, as the client has named it.</param>
/// <param name="After">The ID after which the read starts, or null if it depends on the stream or the group.</param>
/// <param name="IncludesLast">True if a read without an ID starts at the newest entry instead of after it.</param>
internal readonly record struct StreamSource(byte[] Key, StreamId? After, bool IncludesLast = false);

/// <summary>The arguments of XREAD or XREADGROUP.</summary>
internal sealed class StreamReadOptions
{
    public StreamReadOptions(CommandCall call)
    {
        var arguments = new StreamArguments(call, 1);
        var usesGroup = call.Spec.Flags.HasFlag(CommandFlags.Write);
        while (arguments.Error is null && !arguments.TryRead("STREAMS", 1))
        {
            ReadOption(arguments);
            if (!usesGroup && (Group is not null || !NeedsAck))
                arguments.Fail(
                    $"ERR The {(NeedsAck ? "GROUP" : "NOACK")} option is only supported by XREADGROUP. You called XREAD instead."
                );
        }
        arguments.Require(arguments.Remaining % 2 == 0, StreamErrors.Unbalanced);
        arguments.Require(!usesGroup || Group is not null, StreamErrors.MissingGroup);
        byte[][] keys = [.. Enumerable.Range(0, arguments.Remaining / 2).Select(_ => arguments.Read())];
        Sources = Array.ConvertAll(keys, key => ReadSource(arguments, key));
        Error = arguments.Error;
    }

    public string? Error { get; }

    public StreamSource[] Sources { get; }

    public byte[]? Group { get; private set; }

    public byte[] Consumer { get; private set; } = [];

    public long Count { get; private set; } = long.MaxValue;

    public bool NeedsAck { get; private set; } = true;

    public long? TimeoutMs { get; private set; }

    /// <summary>True if the command waits for entries. A read of pending entries always has a result.</summary>
    public bool MayBlock =>
        Error is null && TimeoutMs is not null && (Group is null || Array.TrueForAll(Sources, source => source.After is null));

    /// <summary>Returns the keys of a valid command, even if its group or consumer is named STREAMS.</summary>
    public static IEnumerable<byte[]> FindKeys(byte[][] arguments)
    {
        for (var i = 1; i < arguments.Length; i += CommandCall.Is(arguments[i], "GROUP") ? 3 : 1)
        {
            if (CommandCall.Is(arguments[i], "STREAMS"))
                return new ArraySegment<byte[]>(arguments, i + 1, (arguments.Length - i - 1) / 2);
        }
        return [];
    }

    private void ReadOption(StreamArguments arguments)
    {
        if (arguments.TryRead("BLOCK", 1))
        {
            TimeoutMs = arguments.ReadInteger(StreamErrors.InvalidTimeout);
            arguments.Require(TimeoutMs >= 0, "ERR timeout is negative");
        }
        else if (arguments.TryRead("COUNT", 1))
        {
            Count = arguments.ReadInteger() is > 0 and var count ? count : long.MaxValue;
        }
        else if (arguments.TryRead("GROUP", 2))
        {
            Group = arguments.ReadName();
            Consumer = arguments.ReadName();
        }
        else if (arguments.TryRead("CLAIM", 1))
        {
            arguments.Fail($"{RespErrors.Syntax}. The CLAIM option is not supported. Use XAUTOCLAIM before XREADGROUP.");
        }
        else
        {
            arguments.Require(arguments.TryRead("NOACK"), RespErrors.Syntax);
            NeedsAck = false;
        }
    }

    private StreamSource ReadSource(StreamArguments arguments, byte[] key)
    {
        if (Group is null && arguments.TryRead("+"))
            return new(key, null, IncludesLast: true);
        if (arguments.TryRead("$"))
            arguments.Require(Group is null, StreamErrors.LastIdInGroup);
        else if (arguments.TryRead(">"))
            arguments.Require(Group is not null, StreamErrors.NewIdWithoutGroup);
        else
            return new(key, arguments.ReadId());
        return new(key, null);
    }
}
