// Some memory of a connection is not charged to its account: the connection's objects, Kestrel's buffers, the usage below the
// accounting granularity, and the spare capacity of collections. This class keeps that memory small, and limits the number of
// clients so that it fits into the heap.
using Firecloud.Actors.Settings;
using Firecloud.Common.Runtime;

namespace Firecloud.Server.Limits;

/// <summary>Bounds the memory of client connections that does not count toward the shared memory limit.</summary>
internal static class ClientOverhead
{
    /// <summary>The client count above which connections shrink their internal collections after a long pipeline.</summary>
    public const int MaxClientsWithSpareCapacity = 256;

    /// <summary>The capacity up to which a collection is never trimmed, in elements.</summary>
    public const int SmallCapacity = 64;

    // A client can make the TLS library allocate this much by announcing a large handshake message.
    private const int BytesPerLogin = 256 * 1024;

    private const int MinReadAheadBytes = 16 * 1024;
    private const int MaxReadAheadBytes = 64 * 1024;

    /// <summary>Returns the maximum number of clients that fit into the planned memory of the connections.</summary>
    public static int GetMaxClients(long plannedBytes) =>
        (int)Math.Min(plannedBytes / MemoryPlan.BytesPerConnection, int.MaxValue);

    /// <summary>Returns the number of unauthenticated connections whose handshakes fit into half of the memory.</summary>
    public static int GetMaxUnauthenticated(long plannedBytes) =>
        (int)Math.Clamp(plannedBytes / 2 / BytesPerLogin, ConnectionQuota.ReservedForLogins, int.MaxValue);

    /// <summary>Returns the number of bytes that Kestrel may read ahead from the socket of a busy connection.</summary>
    public static long GetReadAheadBytes(RespSettings settings) =>
        Math.Clamp(settings.MemoryBytes / settings.MaxClients, MinReadAheadBytes, MaxReadAheadBytes);

    /// <summary>Frees the spare capacity of a large list.</summary>
    public static void Trim<T>(List<T> list)
    {
        if (list.Capacity > SmallCapacity)
            list.TrimExcess();
    }

    /// <summary>Frees the spare capacity of a large dictionary that is less than a quarter full.</summary>
    public static void Trim<TKey, TValue>(Dictionary<TKey, TValue> dictionary)
        where TKey : notnull
    {
        if (dictionary.Capacity > Math.Max(SmallCapacity, 4 * dictionary.Count))
            dictionary.TrimExcess();
    }
}
