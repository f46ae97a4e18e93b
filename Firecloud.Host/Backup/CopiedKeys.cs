using System.IO.Hashing;
using System.Runtime.InteropServices;
using System.Text;

namespace Firecloud.Host.Backup;

/// <summary>
/// Remembers the names of the keys that have been written from one source to one target, as hashes in a local file. This tells a
/// key that the source has deleted since from a key of another application.
/// </summary>
/// <remarks>The loss of the file is safe, because a key that it lacks is never deleted without the operator's consent.</remarks>
internal sealed class CopiedKeys
{
    private const int HashBytes = 16;
    private const string IncompleteSuffix = ".incomplete";

    private readonly string _identity;
    private readonly string _route;
    private readonly Action<string> _warn;
    private List<UInt128> _saved = [];
    private List<UInt128> _next = [];
    private bool _isAppendable;
    private bool _isRouteUsed;

    /// <param name="identity">A text that identifies the source and the target.</param>
    /// <param name="route">
    /// A text that identifies only the cluster and the direction, because a Redis server that has restarted at another address
    /// looks like a second server.
    /// </param>
    /// <param name="warn">Receives a message if a file cannot be read or written.</param>
    public CopiedKeys(string identity, string route, Action<string> warn)
    {
        _identity = identity;
        _route = route;
        _warn = warn;
        Include(identity);
        TryAccess(() => _isRouteUsed = File.Exists(GetPath(route)));
    }

    /// <summary>Gets a value indicating whether an earlier copy is known.</summary>
    public bool HasHistory { get; private set; }

    /// <summary>
    /// Gets or sets a value indicating whether the target may have keys of the source that the list lacks, as after a restart or
    /// a move of the source, or a copy from another machine.
    /// </summary>
    public bool IsIncomplete { get; set; }

    /// <summary>Notes that the target has an extra key of unknown origin, which another list of the route may have had.</summary>
    public void OnForeignKey() => IsIncomplete |= _isRouteUsed && !HasHistory;

    /// <summary>Reads the keys that were saved with the given identity, if there are any.</summary>
    public void Include(string identity) =>
        TryAccess(() =>
        {
            var path = GetPath(identity);
            if (!File.Exists(path))
                return;
            using var file = File.OpenRead(path);
            for (var hash = new byte[HashBytes]; file.ReadAtLeast(hash, HashBytes, throwOnEndOfStream: false) == HashBytes; )
                _saved.Add(MemoryMarshal.Read<UInt128>(hash));
            _saved.Sort();
            HasHistory = true;
            IsIncomplete |= File.Exists(path + IncompleteSuffix);
        });

    /// <summary>Returns true if the key was in the file when it was last read or saved.</summary>
    public bool Contains(ReadOnlySpan<byte> key) => _saved.BinarySearch(XxHash128.HashToUInt128(key)) >= 0;

    /// <summary>Selects a key for the next <see cref="Save"/>.</summary>
    public void Add(ReadOnlySpan<byte> key) => _next.Add(XxHash128.HashToUInt128(key));

    /// <summary>Replaces the contents of the file with the selected keys.</summary>
    public void Save()
    {
        _saved = _next;
        _next = [];
        _saved.Sort();
        _isAppendable = TryAccess(() =>
        {
            var path = GetPath(_identity);
            Directory.CreateDirectory(Path.GetDirectoryName(path)!);
            File.WriteAllBytes(GetPath(_route), []);
            if (IsIncomplete)
                File.WriteAllBytes(path + IncompleteSuffix, []);
            var temporary = $"{path}.partial";
            Write(temporary, FileMode.Create, _saved);
            File.Move(temporary, path, overwrite: true);
        });
    }

    /// <summary>Removes keys from the saved file.</summary>
    public void Remove(IReadOnlyCollection<byte[]> keys)
    {
        if (keys.Count == 0)
            return;
        var hashes = keys.Select(key => XxHash128.HashToUInt128(key)).ToHashSet();
        _next = _saved.FindAll(hash => !hashes.Contains(hash));
        Save();
    }

    /// <summary>Replaces the contents of the file with the given keys.</summary>
    public void Replace(IEnumerable<byte[]> keys)
    {
        _next = [.. keys.Select(key => XxHash128.HashToUInt128(key))];
        Save();
    }

    /// <summary>Adds keys to the saved file. They count only for later commands.</summary>
    public void Append(IEnumerable<byte[]> keys)
    {
        List<UInt128> hashes = [.. keys.Where(key => !Contains(key)).Select(key => XxHash128.HashToUInt128(key))];
        if (_isAppendable && hashes.Count > 0)
            _isAppendable = TryAccess(() => Write(GetPath(_identity), FileMode.Append, hashes));
    }

    private static string GetPath(string identity)
    {
        var data = Environment.GetFolderPath(
            Environment.SpecialFolder.LocalApplicationData,
            Environment.SpecialFolderOption.DoNotVerify
        );
        var name = Convert.ToHexStringLower(XxHash128.Hash(Encoding.UTF8.GetBytes(identity)));
        return Path.IsPathRooted(data)
            ? Path.Join(data, "firecloud", "copied-keys", name)
            : throw new DirectoryNotFoundException("The user has no home directory.");
    }

    private static void Write(string path, FileMode mode, List<UInt128> hashes)
    {
        using var file = new FileStream(path, mode, FileAccess.Write);
        foreach (var hash in hashes)
            file.Write(MemoryMarshal.AsBytes<UInt128>([hash]));
    }

    private bool TryAccess(Action access)
    {
        try
        {
            access();
            return true;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            _warn(
                "The list of the copied keys cannot be used, so --delete-extra will not know that they came from this source: "
                    + $"{e.Message} Set XDG_DATA_HOME to a writable directory."
            );
            return false;
        }
    }
}
