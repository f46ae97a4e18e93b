using Firecloud.Protocol.Collections;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Commands.Streams;

/// <summary>The nested result of a stream command, which is written after the command's operation has ended.</summary>
internal sealed class StreamResponse
{
    public static readonly StreamResponse Ok = new(writer => writer.Ok());
    public static readonly StreamResponse Null = new(writer => writer.Null());
    public static readonly StreamResponse NullArray = new(writer => writer.NullArray());

    private readonly ResponseWriter _write; // Writes only the header if the response has items.
    private readonly IEnumerable<StreamResponse>? _items;

    private StreamResponse(ResponseWriter write, IEnumerable<StreamResponse>? items = null)
    {
        _write = write;
        _items = items;
    }

    public static implicit operator StreamResponse(long number) => new(writer => writer.Integer(number));

    public static implicit operator StreamResponse(string text) => new(writer => writer.Bulk(text));

    public static implicit operator StreamResponse(byte[] bytes) => new(writer => writer.Bulk(bytes));

    public static implicit operator StreamResponse(StreamId id) => new(writer => writer.Bulk(id.ToString()));

    public static implicit operator StreamResponse(StreamEntry entry) => new(writer => WriteEntry(writer, entry));

    public static implicit operator StreamResponse(StreamEntry[] entries) => Sequence(entries, entry => entry);

    public static StreamResponse Error(string error) => new(writer => writer.Error(error));

    public static StreamResponse Row(params StreamResponse[] items) => new(writer => writer.Array(items.Length), items);

    /// <summary>Creates an array whose items are converted lazily. The conversion must not access the stream.</summary>
    public static StreamResponse Sequence<T>(IReadOnlyCollection<T> items, Func<T, StreamResponse> describe) =>
        new(writer => writer.Array(items.Count), items.Select(describe));

    public static StreamResponse Map(params (StreamResponse Name, StreamResponse Value)[] pairs) =>
        new(writer => writer.Map(pairs.Length), pairs.SelectMany(pair => new[] { pair.Name, pair.Value }));

    /// <summary>Writes the response. Its items are written in parts, as the client reads them.</summary>
    public void WriteTo(RespWriter writer)
    {
        if (_items is null)
        {
            _write(writer);
            return;
        }
        var parts = Flatten().GetEnumerator();
        writer.Stream(CountParts(), _ => (parts.MoveNext() ? parts.Current : Null)._write(writer));
    }

    private int CountParts() => 1 + (_items?.Sum(item => item.CountParts()) ?? 0);

    private IEnumerable<StreamResponse> Flatten() => _items?.SelectMany(item => item.Flatten()).Prepend(this) ?? [this];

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
