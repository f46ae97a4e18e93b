// The native entry points of lib739kv. The functions are documented in lib739kv.h.
using System.Runtime.InteropServices;

namespace Firecloud.Client.Native;

/// <summary>The functions exported to C. Exceptions never propagate to the caller; a function that fails returns -1.</summary>
internal static unsafe class Exports
{
    private static TextClient? _client;

    [UnmanagedCallersOnly(EntryPoint = "kv739_init")]
    public static int Init(byte** servers)
    {
        try
        {
            if (servers == null || ReadList(servers) is not { } names || TextClient.TryCreate(names) is not { } client)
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
    public static void Fail(byte* server) => Mark(server, failed: true);

    [UnmanagedCallersOnly(EntryPoint = "kv739_recover")]
    public static void Recover(byte* server) => Mark(server, failed: false);

    [UnmanagedCallersOnly(EntryPoint = "kv739_get")]
    public static int Get(byte* key, byte* value)
    {
        try
        {
            if (Volatile.Read(ref _client) is not { } client || value == null)
                return -1;
            return TryRead(key, Texts.MaxKey, out var bytes) ? Finish(client.Get(bytes, Buffer(value)), value) : -1;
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
            if (!TryRead(key, Texts.MaxKey, out var name) || !TryRead(value, Texts.MaxValue, out var bytes))
                return -1;
            return Finish(client.Put(name, bytes, Buffer(oldValue)), oldValue);
        }
        catch (Exception)
        {
            return -1;
        }
    }

    private static void Mark(byte* server, bool failed)
    {
        try
        {
            if (TryRead(server, Server.MaxName, out var name))
                Volatile.Read(ref _client)?.Mark(name, failed);
        }
        catch (Exception)
        {
            // The error is ignored, because kv739_fail and kv739_recover have no return value.
        }
    }

    // The span excludes the last byte of the caller's buffer, which is reserved for the NUL terminator.
    private static Span<byte> Buffer(byte* value) => new(value, Texts.MaxValue);

    private static int Finish(int length, byte* value)
    {
        if (length < 0)
            return -1;
        value[length] = 0;
        return length > 0 ? 0 : 1;
    }

    private static List<byte[]>? ReadList(byte** servers)
    {
        var names = new List<byte[]>();
        for (; *servers != null && **servers != 0; servers++)
        {
            if (names.Count == TextClient.MaxServers || !TryRead(*servers, Server.MaxName, out var name))
                return null;
            names.Add(name.ToArray());
        }
        return names;
    }

    // Reads a NUL-terminated string, and fails if the string is too long. The method never reads past the terminator or the
    // length limit.
    private static bool TryRead(byte* text, int most, out ReadOnlySpan<byte> bytes)
    {
        bytes = default;
        if (text == null)
            return false;
        var length = 0;
        while (text[length] != 0)
        {
            if (++length > most)
                return false;
        }
        bytes = new ReadOnlySpan<byte>(text, length);
        return true;
    }
}
