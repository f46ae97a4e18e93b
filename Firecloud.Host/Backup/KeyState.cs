using Firecloud.Protocol.Model;

namespace Firecloud.Host.Backup;

/// <summary>The complete state of one key.</summary>
/// <param name="Key">The key.</param>
/// <param name="Summary">The summary of the value, or null if the key is absent.</param>
/// <param name="Records">The record of the value, or all of its chunks.</param>
internal sealed record KeyState(Key Key, KeySummary? Summary, IReadOnlyList<BackupRecord> Records)
{
    /// <summary>Gets the reason why Firecloud does not support the key, or null.</summary>
    public string? Error { get; init; }

    /// <summary>Creates a key, which is the default value for the empty name that only Redis allows.</summary>
    public static Key ToKey(byte[] bytes) => bytes is [] ? default : new Key(bytes);

    public static KeyState Absent(Key key) => new(key, null, []);

    /// <summary>Groups consecutive records by their key.</summary>
    public static async IAsyncEnumerable<KeyState> GroupAsync(IAsyncEnumerable<SourceRecord> source)
    {
        using var builder = new KeySummary.Builder();
        List<BackupRecord> records = [];
        string? error = null;
        await foreach (var each in source.ConfigureAwait(false))
        {
            records.Add(each.Record);
            error ??= each.Error;
            if (builder.Add(each.Record) is not { } summary)
                continue;
            yield return new KeyState(ToKey(each.Record.Key), summary, records) { Error = error };
            records = [];
            error = null;
        }
    }
}
