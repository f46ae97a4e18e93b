using System.Globalization;
using System.Text;
using Firecloud.Protocol.Collections;

namespace Firecloud.Client.Streams;

/// <summary>The position of a reader in a log.</summary>
/// <param name="Id">The ID after which the reader continues.</param>
/// <param name="Number">The number of entries that had ever been added up to that ID. It reveals removed entries.</param>
internal readonly record struct StreamPosition(StreamId Id, long Number)
{
    /// <summary>Returns the position before the oldest entry of a stream, which is null if it does not exist.</summary>
    public static StreamPosition GetStart(StreamTree? stream) =>
        new(default, stream is null ? 0 : stream.Metadata.EntriesAdded - stream.Length);

    /// <summary>Returns the position after the newest entry of a stream, which is null if it does not exist.</summary>
    public static StreamPosition GetEnd(StreamTree? stream) =>
        stream is null ? default : new(stream.Metadata.LastId, stream.Metadata.EntriesAdded);

    /// <exception cref="ArgumentException">The text is not a position.</exception>
    public static StreamPosition? Parse(string? after) =>
        after is null ? null
        : after.Trim().Split('/') is [var id, var number]
        && StreamId.TryParse(Encoding.UTF8.GetBytes(id), out var parsedId)
        && long.TryParse(number, NumberStyles.None, CultureInfo.InvariantCulture, out var parsedNumber)
            ? new StreamPosition(parsedId, parsedNumber)
        : throw new ArgumentException(
            "The text is not the position of a log entry. Pass a position unchanged, or null to start at the oldest entry.",
            nameof(after)
        );

    public override string ToString() => string.Create(CultureInfo.InvariantCulture, $"{Id}/{Number}");
}
