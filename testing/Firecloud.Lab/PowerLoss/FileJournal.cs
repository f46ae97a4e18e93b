using System.IO.Enumeration;
using System.Runtime.InteropServices;
using System.Text;
using Firecloud.Common.Files;

namespace Firecloud.Lab.PowerLoss;

internal enum FileOperationKind
{
    CreateFile,
    CreateDirectory,
    Rename,
    Delete,
    Write,
    Truncate,
    Sync,
    FailedSync,
}

/// <summary>One entry of a <see cref="FileJournal"/>.</summary>
/// <param name="Kind">The kind of the operation.</param>
/// <param name="Path">The path below the journaled directory, with a leading slash. A rename has the new path.</param>
/// <param name="Thread">The name of the calling thread.</param>
/// <param name="Offset">The position of a write, or the length after a truncation.</param>
/// <param name="Data">The bytes of a write, or the old path of a rename.</param>
internal sealed record FileOperation(FileOperationKind Kind, string Path, string Thread, long Offset, ReadOnlyMemory<byte> Data)
{
    public string OldPath => Encoding.UTF8.GetString(Data.Span);

    public long End => Offset + Data.Length;

    public bool Matches(string pattern) => FileSystemName.MatchesSimpleExpression(pattern, Path, ignoreCase: false);

    public override string ToString() => $"{Kind} {Path}" + (Kind == FileOperationKind.Write ? $" {Offset}..{End}" : "");
}

/// <summary>Records the file operations of this process with interposer.c. Only one journal can exist at a time.</summary>
internal sealed class FileJournal : IDisposable
{
    private const string Library = "interposer";

    private readonly List<FileOperation> _operations = [];

    /// <param name="directory">The directory whose files are journaled.</param>
    /// <param name="ignoredSyncs">A wildcard pattern for the paths whose syncs succeed but have no effect.</param>
    public FileJournal(string directory, string ignoredSyncs) => journal_reset(ToCString(directory), ToCString(ignoredSyncs));

    /// <summary>Gets the number of operations so far, which serves as the clock of the simulation.</summary>
    public static int Position => journal_count();

    /// <summary>
    /// Resolves P/Invoke calls against the process's global symbols, because binding directly to libc would bypass the preloaded
    /// library that records file operations.
    /// </summary>
    public static void Install()
    {
        foreach (var assembly in new[] { typeof(FileJournal).Assembly, typeof(DurableFiles).Assembly })
            NativeLibrary.SetDllImportResolver(assembly, (_, _, _) => NativeLibrary.GetMainProgramHandle());
    }

    /// <summary>Fails the syncs of all paths that match a wildcard pattern, until the journal is disposed.</summary>
    public static void FailSyncs(string pattern) => journal_fail_syncs(ToCString(pattern));

    /// <summary>Returns all operations so far.</summary>
    public List<FileOperation> Read()
    {
        for (var end = Position; _operations.Count < end; )
        {
            journal_get(_operations.Count, out var entry);
            var data = new byte[entry.Length];
            Marshal.Copy(entry.Data, data, 0, data.Length);
            var (path, thread) = (Marshal.PtrToStringUTF8(entry.Path)!, Marshal.PtrToStringUTF8(entry.Thread)!);
            _operations.Add(new FileOperation((FileOperationKind)entry.Kind, path, thread, entry.Offset, data));
        }
        return _operations;
    }

    public void Dispose() => journal_reset([0], [0]);

    private static byte[] ToCString(string text) => Encoding.UTF8.GetBytes(text + '\0');

    [DllImport(Library), DefaultDllImportSearchPaths(DllImportSearchPath.SafeDirectories)]
    private static extern void journal_reset(byte[] directory, byte[] ignored);

    [DllImport(Library), DefaultDllImportSearchPaths(DllImportSearchPath.SafeDirectories)]
    private static extern void journal_fail_syncs(byte[] pattern);

    [DllImport(Library), DefaultDllImportSearchPaths(DllImportSearchPath.SafeDirectories)]
    private static extern int journal_count();

    [DllImport(Library), DefaultDllImportSearchPaths(DllImportSearchPath.SafeDirectories)]
    private static extern void journal_get(int index, out NativeEntry entry);

    [StructLayout(LayoutKind.Sequential)]
    private readonly record struct NativeEntry(long Kind, long Offset, long Length, nint Path, nint Thread, nint Data);
}
