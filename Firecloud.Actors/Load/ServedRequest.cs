using Firecloud.Common.Logs;
using Firecloud.Protocol.Model;

namespace Firecloud.Actors.Load;

/// <summary>A client request that a listener has completed.</summary>
/// <param name="User">The name of a configured or built-in user.</param>
/// <param name="Command">The command name. A client must not control it, because each name has permanent counters.</param>
/// <param name="Key">The first key, or null. It is a stored key, or a name in <see cref="Database"/>.</param>
/// <param name="Client">The address of the client, which is formatted only for a slow request.</param>
/// <param name="Duration">The time from the start of the request to its response.</param>
internal readonly record struct ServedRequest(string User, string Command, byte[]? Key, object? Client, TimeSpan Duration)
{
    private const int MaxKeyBytes = 128;

    public int Database { get; init; }

    /// <summary>Gets a value indicating whether this is an EXEC, which the per-key statistics omit.</summary>
    public bool IsGroup { get; init; }

    public bool IsFailure { get; init; }

    /// <summary>Gets the part of the duration that was spent running a script or a collection operation.</summary>
    public TimeSpan RunTime { get; init; }

    /// <summary>Gets the SHA-1 hash of the script, or null.</summary>
    public string? Script { get; init; }

    /// <summary>Gets the name that a Redis client has given its connection, or null.</summary>
    public string? ClientName { get; init; }

    /// <summary>Returns the key for display, or null if the request has none or uses an internal key.</summary>
    public string? FormatKey()
    {
        var stored = LockNames.TrimPrefix(PageKeys.GetCollectionKey(Key));
        // A client that knows the key of a commit slot can forge the outcome of a transaction.
        if (stored.IsEmpty || ReservedKeys.Contains(stored))
            return null;
        var name = DatabaseKeys.TrimPrefix(stored);
        var text = name.Length > MaxKeyBytes ? $"{Escaping.Word(name[..MaxKeyBytes])}..." : Escaping.Word(name);
        var database = Math.Max(Database, DatabaseKeys.GetNumber(stored));
        return database == 0 ? text : $"{text} (database {database})";
    }
}
