using System.Globalization;
using System.IO.Hashing;
using System.Text;
using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Model;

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

    /// <exception cref="ArgumentException">The text is not a position of the log.</exception>
    public static StreamPosition? Parse(string? after, Key log)
    {
        if (after is null)
            return null;
        if (
            after.Trim().Split('/') is not [var id, var tag, var number]
            || !StreamId.TryParse(Encoding.UTF8.GetBytes(id), out var parsedId)
            || !long.TryParse(number, NumberStyles.None, CultureInfo.InvariantCulture, out var parsedNumber)
        )
        {
            throw new ArgumentException(
                "The text is not the position of a log entry. Pass a position unchanged, or null to start at the oldest entry.",
                nameof(after)
            );
        }
        return tag == GetTag(log)
            ? new StreamPosition(parsedId, parsedNumber)
            : throw new ArgumentException("The position belongs to another log. Save one position for each log.", nameof(after));
    }

    public string Format(Key log) => string.Create(CultureInfo.InvariantCulture, $"{Id}/{GetTag(log)}/{Number}");

    // The position of another log could happen to fit, and would then skip entries.
    private static string GetTag(Key log) => XxHash32.HashToUInt32(log.Span).ToString("x8", CultureInfo.InvariantCulture);
}
