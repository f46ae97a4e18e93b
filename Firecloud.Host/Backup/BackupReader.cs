using System.Buffers.Binary;
using Firecloud.Protocol.Model;

namespace Firecloud.Host.Backup;

/// <summary>Reads a backup file. The checksum of each block is verified before the block is parsed.</summary>
internal sealed class BackupReader : IDisposable
{
    private readonly string _file;
    private readonly Stream _stream;
    private long _blockCount;

    /// <summary>Opens a backup file and reads its header.</summary>
    /// <exception cref="BackupFileException">
    /// The file cannot be read, is not a backup, or has an unsupported format version.
    /// </exception>
    public BackupReader(string file)
        : this(file, Open(file)) { }

    private BackupReader(string name, Stream stream)
    {
        _file = name;
        _stream = stream;
        try
        {
            if (!_stream.CanSeek)
            {
                throw new BackupFileException(
                    $"{name} is not a regular file. A backup is read twice, so save it to a file before you restore it."
                );
            }
            var format = ReadFormat();
            var (kind, content) = ReadNextBlock();
            if (kind != BlockKind.Header)
                throw CorruptionError("The first block is not a header block.");
            Header = Parse(content, (ref ByteReader r) => BackupFormat.ReadHeader(ref r)) with { Format = format };
        }
        catch
        {
            _stream.Dispose();
            throw;
        }
    }

    public BackupHeader Header { get; }

    /// <summary>
    /// Gets a value indicating whether the file may contain a collection's B-tree root instead of its elements.
    /// </summary>
    public bool AllowsRoots { get; init; }

    /// <summary>Gets the summary stored at the end of the file, or null until all records have been read.</summary>
    public BackupSummary? Summary { get; private set; }

    /// <summary>Gets the fraction of the file that has been read, from 0 to 1.</summary>
    public double Fraction => _stream.Length == 0 ? 1 : (double)_stream.Position / _stream.Length;

    /// <summary>
    /// Enumerates all records, and then verifies their count and size against the summary. Call this method only once.
    /// </summary>
    /// <exception cref="BackupFileException">The file is corrupt or truncated.</exception>
    public IEnumerable<BackupRecord> ReadRecords()
    {
        var records = 0L;
        var bytes = 0L;
        var chunks = new ChunkValidator();
        while (true)
        {
            var (kind, content) = ReadNextBlock();
            if (kind == BlockKind.End)
            {
                Summary = Parse(content, (ref ByteReader r) => BackupFormat.ReadSummary(ref r, _file, Header));
                break;
            }
            if (kind != BlockKind.Records)
                throw CorruptionError($"Expected a records block, but found a block of kind {(byte)kind}.");
            foreach (var record in Parse(content, ReadAll))
            {
                if ((record.IsRoot && !AllowsRoots ? "A collection has no elements." : chunks.Validate(record)) is { } error)
                    throw CorruptionError(error);
                records += record.KeyCount;
                bytes += record.Size;
                yield return record;
            }
        }
        if (chunks.EndError is { } incomplete)
            throw CorruptionError(incomplete);
        if (Summary.Records != records || Summary.Bytes != bytes)
        {
            throw CorruptionError(
                $"The file contains {records} keys ({bytes} bytes), but its summary lists {Summary.Records} keys ({Summary.Bytes} bytes)."
            );
        }
        if (_stream.Position != _stream.Length)
            throw CorruptionError($"There are {_stream.Length - _stream.Position} unexpected bytes after the end block.");
    }

    /// <summary>Reads the header from the first bytes of a backup, which has the given name in error messages.</summary>
    /// <exception cref="BackupFileException">The bytes are not the start of a backup.</exception>
    public static BackupHeader ReadHeader(string name, byte[] start)
    {
        using var reader = new BackupReader(name, new MemoryStream(start));
        return reader.Header;
    }

    public void Dispose() => _stream.Dispose();

    private static FileStream Open(string file)
    {
        if (Directory.Exists(file))
            throw new BackupFileException($"{file} cannot be read, because it is a directory. Specify a backup file in it.");
        try
        {
            return new FileStream(file, FileMode.Open, FileAccess.Read, FileShare.Read, 1 << 16);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw new BackupFileException($"{file} cannot be read: {e.Message}", e);
        }
    }

    private List<BackupRecord> ReadAll(ref ByteReader reader)
    {
        var records = new List<BackupRecord>();
        while (!reader.AtEnd)
            records.Add(BackupFormat.ReadRecord(ref reader));
        return records;
    }

    private uint ReadFormat()
    {
        var preamble = new byte[BackupFormat.PreambleLength];
        var read = _stream.ReadAtLeast(preamble, preamble.Length, throwOnEndOfStream: false);
        if (read == 0)
            throw new BackupFileException($"{_file} is not a Firecloud backup, because it is empty. Check where it came from.");
        if (read < preamble.Length || !preamble.AsSpan(0, 8).SequenceEqual(BackupFormat.Magic))
        {
            throw new BackupFileException(
                $"{_file} is not a Firecloud backup, because it does not start with the expected magic bytes."
            );
        }
        var format = BinaryPrimitives.ReadUInt32LittleEndian(preamble.AsSpan(8));
        if (format is >= BackupFormat.MinFormat and <= BackupFormat.Format)
            return format;
        throw new BackupFileException(
            $"{_file} has format {format}, but this program reads formats {BackupFormat.MinFormat} to {BackupFormat.Format}. "
                + "Use the program that wrote the file, or a newer one."
        );
    }

    private (BlockKind Kind, byte[] Content) ReadNextBlock()
    {
        var offset = _stream.Position;
        var blockHeader = Read(BackupFormat.BlockHeaderLength);
        var kind = (BlockKind)blockHeader[0];
        var length = BinaryPrimitives.ReadInt32LittleEndian(blockHeader.AsSpan(1));
        if (length is < 0 or > BackupFormat.MaxBlockSize)
            throw CorruptionError(
                $"The block at byte {offset} has a length of {length} bytes, but the maximum is {BackupFormat.MaxBlockSize}."
            );
        if (length > _stream.Length - _stream.Position)
            throw TruncatedError();
        var content = Read(length);
        if (
            BinaryPrimitives.ReadUInt64LittleEndian(blockHeader.AsSpan(5))
            != BackupFormat.ComputeChecksum(kind, _blockCount++, content)
        )
        {
            throw CorruptionError($"The checksum of the block at byte {offset} does not match its content.");
        }
        return (kind, content);
    }

    private byte[] Read(int count)
    {
        var bytes = new byte[count];
        try
        {
            return _stream.ReadAtLeast(bytes, count, throwOnEndOfStream: false) == count ? bytes : throw TruncatedError();
        }
        catch (IOException e)
        {
            throw new BackupFileException($"{_file} cannot be read: {e.Message}", e);
        }
    }

    private T Parse<T>(byte[] content, ByteParser<T> read)
    {
        try
        {
            var reader = BackupFormat.CreateReader(content);
            var result = read(ref reader);
            return reader.AtEnd ? result : throw new MalformedBytesException("A block has unexpected trailing bytes.");
        }
        catch (MalformedBytesException e)
        {
            throw CorruptionError(e.Message, e);
        }
    }

    private BackupFileException TruncatedError() =>
        CorruptionError($"The file is truncated: it ends after {_stream.Length} bytes without a complete end block.");

    private BackupFileException CorruptionError(string detail, Exception? cause = null)
    {
        var message = $"{_file} is corrupt and cannot be used. {detail}";
        return cause is null ? new BackupFileException(message) : new BackupFileException(message, cause);
    }
}
