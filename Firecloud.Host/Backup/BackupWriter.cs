using Firecloud.Client;
using Firecloud.Protocol.Model;

namespace Firecloud.Host.Backup;

/// <summary>
/// Writes a backup file. The data is written to a temporary file, flushed to disk and then renamed, so a file with the final name
/// is always complete.
/// </summary>
internal sealed class BackupWriter : IDisposable
{
    private readonly string _target;
    private readonly PartialFile _file;
    private readonly bool _isDirectory;
    private readonly List<StoreKey> _corruptKeys = [];
    private ByteWriter _records = new(Votes.MaxMembers, 0, BackupFormat.BlockSize);
    private BackupHeader? _header;
    private long _blockCount;
    private (int Key, int Value) _longest;

    /// <summary>Creates the temporary file and writes the preamble.</summary>
    /// <param name="target">
    /// An existing directory in which to create the backup, or the path of a file that does not exist yet.
    /// </param>
    /// <exception cref="BackupFileException">The target file already exists or cannot be written.</exception>
    public BackupWriter(string target)
    {
        _target = Path.GetFullPath(target);
        _isDirectory = Directory.Exists(_target);
        if (File.Exists(_target))
            throw PartialFile.AlreadyExistsError(_target);
        _file = new PartialFile(_isDirectory ? _target : Path.GetDirectoryName(_target)!);
        Write(BackupFormat.CreatePreamble());
    }

    public long Records { get; private set; }

    public long Bytes { get; private set; }

    /// <summary>Writes the header block. Call this method before adding the first record.</summary>
    public void WriteHeader(BackupHeader header)
    {
        _header = header;
        WriteBlock(BlockKind.Header, BackupFormat.Write(header));
    }

    public void Add(BackupRecord record)
    {
        BackupFormat.Write(_records, record);
        Records += record.KeyCount;
        Bytes += record.Size;
        _longest = (
            Math.Max(_longest.Key, DatabaseKeys.TrimPrefix(record.Key).Length),
            Math.Max(_longest.Value, Chunks.GetLimitedBytes(record))
        );
        if (_records.Length >= BackupFormat.BlockSize)
            WriteRecords();
    }

    /// <summary>
    /// Adds the chunks of a large collection. If it is corrupt, only its key is saved, in
    /// <see cref="BackupSummary.CorruptKeys"/>. Any client with write access can store a corrupt collection, which must not
    /// prevent the backup of the other keys.
    /// </summary>
    public async Task AddTreeAsync(byte[] key, IAsyncEnumerable<BackupRecord> chunks, Action<BackupRecord> onAdded)
    {
        var block = _records;
        var blockBytes = _records.Length;
        var fileBytes = _file.Stream.Position;
        var totals = (Records, Bytes, _blockCount, _longest);
        try
        {
            await foreach (var chunk in chunks.ConfigureAwait(false))
            {
                Add(chunk);
                onAdded(chunk);
            }
        }
        catch (MalformedBytesException)
        {
            (Records, Bytes, _blockCount, _longest) = totals;
            _file.Stream.SetLength(fileBytes);
            _records = new ByteWriter(Votes.MaxMembers, 0);
            _records.WriteRaw(block.WrittenSpan[..blockBytes]);
            if (_corruptKeys.Count < BackupSummary.MaxCorruptKeys)
                _corruptKeys.Add(key);
        }
    }

    /// <summary>Writes the remaining records and the end block, and renames the file to its final name.</summary>
    /// <param name="completedAt">The time at which the backup ended.</param>
    /// <param name="highestBallot">An upper bound on the ballots of the cluster.</param>
    /// <param name="origin">The ID for a generated file name. The default is the cluster ID of the header.</param>
    /// <exception cref="BackupFileException">
    /// The disk is full, or a file with the final name was created in the meantime.
    /// </exception>
    public BackupSummary Complete(DateTimeOffset completedAt, Firecloud.Protocol.Model.Ballot highestBallot, ulong? origin = null)
    {
        var path = _isDirectory ? BackupNames.CreatePath(_target, _header!, origin ?? _header!.ClusterId) : _target;
        var summary = WriteEnd(path, completedAt, highestBallot);
        _file.Complete(path);
        return summary;
    }

    /// <summary>Finishes the temporary file without renaming it, and opens it for reading.</summary>
    /// <exception cref="BackupFileException">The disk is full.</exception>
    public BackupReader ReadBack()
    {
        WriteEnd(_target, _header!.Begun, default);
        return new BackupReader(_file.Close()) { AllowsRoots = true };
    }

    /// <summary>Closes the file, and deletes it if the backup was not completed.</summary>
    public void Dispose() => _file.Dispose();

    private BackupSummary WriteEnd(string path, DateTimeOffset completedAt, Ballot highestBallot)
    {
        var summary = new BackupSummary(
            path,
            _header!,
            completedAt,
            Records,
            Bytes,
            _longest.Key,
            _longest.Value,
            highestBallot.Epoch,
            highestBallot.Round
        )
        {
            CorruptKeys = _corruptKeys.ToArray(),
        };
        if (_records.Length > 0)
            WriteRecords();
        WriteBlock(BlockKind.End, BackupFormat.Write(summary));
        return summary;
    }

    private void WriteRecords()
    {
        WriteBlock(BlockKind.Records, _records);
        _records = new ByteWriter(Votes.MaxMembers, 0, BackupFormat.BlockSize);
    }

    private void WriteBlock(BlockKind kind, ByteWriter content)
    {
        var bytes = content.ToArray();
        Write(BackupFormat.CreateBlockHeader(kind, _blockCount++, bytes));
        Write(bytes);
    }

    private void Write(byte[] bytes)
    {
        try
        {
            _file.Stream.Write(bytes);
        }
        catch (IOException e)
        {
            throw new BackupFileException($"{_target} cannot be written: {e.Message}", e);
        }
    }
}
