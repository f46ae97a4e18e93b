using System.Collections;
using Firecloud.Protocol.Collections;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Commands.Streams;

/// <summary>
/// Writes the nested results of stream commands. A result is null, a long, a text, bytes, an ID, an entry, a value that this
/// class creates, or a sequence of results. A lazy sequence must not use the stream, whose operation has ended.
/// </summary>
internal static class StreamResponses
{
    public static readonly ResponseWriter Ok = writer => writer.Ok();
    public static readonly ResponseWriter NullArray = writer => writer.NullArray();

    public static object?[] Row(params object?[] items) => items;

    public static object Map(params (object Name, object? Value)[] pairs) => pairs;

    /// <summary>Writes a result. A sequence is written in parts, as the client reads it.</summary>
    public static void Write(RespWriter writer, object? result)
    {
        if (GetChildren(result) is null)
        {
            WriteItem(writer, result);
            return;
        }
        var items = Flatten(result).GetEnumerator();
        writer.Stream(CountItems(result), _ => WriteItem(writer, items.MoveNext() ? items.Current : null));
    }

    private static IEnumerable<object?>? GetChildren(object? result) =>
        result switch
        {
            ValueTuple<object, object?>[] pairs => pairs.SelectMany(pair => Row(pair.Item1, pair.Item2)),
            IEnumerable items and not (string or byte[]) => items.Cast<object?>(),
            _ => null,
        };

    private static int CountItems(object? result) => 1 + (GetChildren(result)?.Sum(CountItems) ?? 0);

    private static IEnumerable<object?> Flatten(object? result) =>
        GetChildren(result)?.SelectMany(Flatten).Prepend(result) ?? [result];

    // Writes only the header of a map or a sequence.
    private static void WriteItem(RespWriter writer, object? item)
    {
        if (item is StreamEntry entry)
            WriteEntry(writer, entry);
        else if (item is long number)
            writer.Integer(number);
        else if (item is string or StreamId)
            writer.Bulk(item.ToString()!);
        else if (item is null or byte[])
            writer.Bulk((byte[]?)item);
        else if (item is ResponseWriter write)
            write(writer);
        else if (item is ValueTuple<object, object?>[] pairs)
            writer.Map(pairs.Length);
        else
            writer.Array(GetChildren(item)!.Count());
    }

    private static void WriteEntry(RespWriter writer, StreamEntry entry)
    {
        writer.Array(2);
        writer.Bulk(entry.Id.ToString());
        if (entry.ItemCount == 0)
            writer.NullArray();
        else
            writer.Array(entry.ItemCount);
        foreach (var item in entry.GetItems())
            writer.Bulk(item.AsSpan());
    }
}
