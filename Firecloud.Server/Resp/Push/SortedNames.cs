using System.Collections.Immutable;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Server.Resp.Push;

/// <summary>A set of channel names or patterns in byte order. Any thread may read, but only one at a time may write.</summary>
internal sealed class SortedNames
{
    /// <summary>
    /// The overhead counted per name in a result page, so that the page's size limit also bounds its number of names.
    /// </summary>
    public const int OverheadBytes = 32;

    private volatile ImmutableSortedSet<byte[]> _names = ImmutableSortedSet.Create(Order);

    public static IComparer<byte[]> Order { get; } = Comparer<byte[]>.Create((a, b) => a.AsSpan().SequenceCompareTo(b));

    public int Count => _names.Count;

    /// <summary>Adds or removes a name.</summary>
    public void Update(byte[] name, bool isPresent) => _names = isPresent ? _names.Add(name) : _names.Remove(name);

    /// <summary>Returns the first names in an interval, up to about the given size, without scanning the other names.</summary>
    public SubscriptionResult GetPage(KeyInterval interval, int maxBytes)
    {
        var names = _names;
        var page = new List<byte[]>();
        var bytes = 0;
        var first = names.IndexOf(interval.Start);
        for (var i = first < 0 ? ~first : first; i < names.Count && interval.Contains(names[i]); i++)
        {
            if (bytes >= maxBytes)
                return new SubscriptionResult([], page, HasMore: true);
            page.Add(names[i]);
            bytes += page[^1].Length + OverheadBytes;
        }
        return new SubscriptionResult([], page, HasMore: false);
    }
}
