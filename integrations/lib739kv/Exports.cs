// The native entry points of lib739kv. The functions are documented in lib739kv.h.
using System.Runtime.InteropServices;

namespace Firecloud.Native;

/// <summary>The functions exported to C. Exceptions never propagate to the caller; a function that fails returns -1.</summary>
internal static unsafe class Exports
{
    private static TextClient? _client;

    [UnmanagedCallersOnly(EntryPoint = "kv739_init")]
    public static int Init(byte** servers)
    {
        try
        {
            if (servers == null || ReadServerList(servers) is not { } names || TextClient.TryCreate(names) is not { } client)
                return -1;
            Interlocked.Exchange(ref _client, client)?.Dispose();
            return 0;
        }
        catch (Exception)
        {
            return -1;
        }
    }

    [UnmanagedCallersOnly(EntryPoint = "kv739_fail")]
    public static void Fail(byte* server) => SetServerFailed(server, failed: true);

    [UnmanagedCallersOnly(EntryPoint = "kv739_recover")]
    public static void Recover(byte* server) => SetServerFailed(server, failed: false);

    [UnmanagedCallersOnly(EntryPoint = "kv739_get")]
    public static int Get(byte* key, byte* value)
    {
        try
        {
            if (Volatile.Read(ref _client) is not { } client || value == null)
                return -1;
            return TryReadString(key, TextCodec.MaxKeyLength, out var bytes)
                ? TerminateAndGetStatus(client.Get(bytes, AsValueBuffer(value)), value)
                : -1;
        }
        catch (Exception)
        {
            return -1;
        }
    }

    [UnmanagedCallersOnly(EntryPoint = "kv739_put")]
    public static int Put(byte* key, byte* value, byte* oldValue)
    {
        try
        {
            if (Volatile.Read(ref _client) is not { } client || oldValue == null)
                return -1;
            if (
                !TryReadString(key, TextCodec.MaxKeyLength, out var name)
                || !TryReadString(value, TextCodec.MaxValueLength, out var bytes)
            )
                return -1;
            return TerminateAndGetStatus(client.Put(name, bytes, AsValueBuffer(oldValue)), oldValue);
        }
        catch (Exception)
        {
            return -1;
        }
    }

    private static void SetServerFailed(byte* server, bool failed)
    {
        try
        {
            if (TryReadString(server, ServerEndpoint.MaxNameLength, out var name))
                Volatile.Read(ref _client)?.SetServerFailed(name, failed);
        }
        catch (Exception)
        {
            // The error is ignored, because kv739_fail and kv739_recover have no return value.
        }
    }

    // The span excludes the last byte of the caller's buffer, which is reserved for the NUL terminator.
    private static Span<byte> AsValueBuffer(byte* value) => new(value, TextCodec.MaxValueLength);

    private static int TerminateAndGetStatus(int length, byte* value)
    {
        if (length < 0)
            return -1;
        value[length] = 0;
        return length > 0 ? 0 : 1;
    }

    private static List<byte[]>? ReadServerList(byte** servers)
    {
        var names = new List<byte[]>();
        for (; *servers != null && **servers != 0; servers++)
        {
            if (names.Count == TextClient.MaxServers || !TryReadString(*servers, ServerEndpoint.MaxNameLength, out var name))
                return null;
            names.Add(name.ToArray());
        }
        return names;
    }

    // Reads a NUL-terminated string, and fails if the string is too long. The method never reads past the terminator or the
    // length limit.
    private static bool TryReadString(byte* text, int maxLength, out ReadOnlySpan<byte> bytes)
    {
        bytes = default;
        if (text == null)
            return false;
        var length = 0;
        while (text[length] != 0)
        {
            if (++length > maxLength)
                return false;
        }
        bytes = new ReadOnlySpan<byte>(text, length);
        return true;
    }
}
