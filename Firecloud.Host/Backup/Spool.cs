using Firecloud.Client;
using Firecloud.Protocol.Model;

namespace Firecloud.Host.Backup;

/// <summary>
/// A buffer of byte arrays that is written once and then read once. It spills to a temporary file if it grows large.
/// </summary>
/// <remarks>The methods throw <see cref="FirecloudRefusedException"/> if that file cannot be written.</remarks>
internal sealed class Spool : IDisposable
{
    private const int MaxMemoryBytes = 1 << 20;

    private Stream _stream = new MemoryStream();
    private long _count;

    public void Write(ReadOnlySpan<byte> item)
    {
        Span<byte> length = stackalloc byte[sizeof(int)];
        _ = BitConverter.TryWriteBytes(length, item.Length);
        try
        {
            if (_stream is MemoryStream memory && memory.Length + item.Length > MaxMemoryBytes)
            {
                _stream = CreateFile();
                memory.WriteTo(_stream);
            }
            _stream.Write(length);
            _stream.Write(item);
            _count++;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw CreateError(e);
        }
    }

    public IEnumerable<byte[]> Read()
    {
        try
        {
            _stream.Position = 0;
        }
        catch (IOException e)
        {
            throw CreateError(e);
        }
        for (var length = new byte[sizeof(int)]; _count > 0; _count--)
        {
            _stream.ReadExactly(length);
            var item = new byte[BitConverter.ToInt32(length)];
            _stream.ReadExactly(item);
            yield return item;
        }
    }

    public void WriteEntry(TreeEntry entry)
    {
        Write(entry.Key);
        Write(entry.Value);
    }

    /// <summary>Reads a spool that was written only with <see cref="WriteEntry"/>.</summary>
    public IEnumerable<TreeEntry> ReadEntries() => Read().Chunk(2).Select(pair => new TreeEntry(pair[0], pair[1]));

    public void Dispose()
    {
        try
        {
            _stream.Dispose();
        }
        catch (IOException)
        {
            // A failed flush is ignored, because the buffered data is no longer needed.
        }
    }

    // Only the current user can open the file. It is unlinked immediately, so that a killed process leaves no data behind.
    private static FileStream CreateFile()
    {
        var path = Path.GetTempFileName();
        var file = new FileStream(path, FileMode.Open, FileAccess.ReadWrite, FileShare.Delete, 1 << 16);
        File.Delete(path);
        return file;
    }

    private static FirecloudRefusedException CreateError(Exception cause) =>
        new(
            $"The data cannot be buffered in {Path.GetTempPath()}: {cause.Message} "
                + "Set TMPDIR to a writable directory with enough space.",
            cause
        );
}
