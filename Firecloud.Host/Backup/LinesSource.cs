using Firecloud.Protocol.Model;

namespace Firecloud.Host.Backup;

/// <summary>Reads the format of <see cref="FirecloudLines"/>.</summary>
/// <param name="input">The lines.</param>
/// <param name="limits">The size limits of the cluster.</param>
/// <param name="stop">A token that cancels the reads.</param>
internal sealed class LinesSource(Stream input, SizeLimits limits, CancellationToken stop) : ITransferSource
{
    // As milliseconds, these times are before 1974. As seconds, they are after 2001.
    private const long MinTimeInSeconds = 1_000_000_000;
    private const long MaxTimeInSeconds = 100_000_000_000;

    private readonly HashSet<int> _databases = [];

    /// <summary>Gets the bytes that are prepended to each key.</summary>
    public byte[] Prefix { get; init; } = [];

    /// <summary>
    /// Gets a value indicating whether the input will be compared with the target. If so, this reader skips size validation,
    /// because the comparison reports oversized keys.
    /// </summary>
    public bool IsCompared { get; init; }

    /// <summary>Gets a live view of the stored form of <see cref="Prefix"/> in each database that has occurred so far.</summary>
    public IEnumerable<byte[]> StoredPrefixes =>
        _databases.DefaultIfEmpty().Select(database => DatabaseKeys.ToKey(database, Prefix));

    public double Fraction => input.CanSeek ? (double)input.Position / Math.Max(1, input.Length) : 0;

    public async IAsyncEnumerable<SourceRecord> ReadAsync()
    {
        // JSON escaping expands one byte to at most six characters, which bounds the length of a valid line.
        using var lines = new LineReader(
            input,
            6 * (limits.MaxKeyBytes + Math.Max(limits.MaxValueBytes, Chunks.MaxBytes)) + 4096
        );
        var chunks = new ChunkValidator();
        var markers = new ExportMarkers();
        while (await lines.ReadLineAsync(stop).ConfigureAwait(false) is { } line)
        {
            if (line.Span.Trim(" \t"u8).IsEmpty || markers.TryRead(line.Span, lines.LineNumber))
                continue;
            var record = FirecloudLines.Read(line, lines.LineNumber);
            if (record.ExpiresAt is >= MinTimeInSeconds and < MaxTimeInSeconds)
                throw new ImportLineException(
                    lines.LineNumber,
                    $"\"expiresAtMs\" is {record.ExpiresAt}, which looks like a time in seconds. Specify milliseconds."
                );
            _databases.Add(DatabaseKeys.GetNumber(record.Key));
            record = record.PrependToName(Prefix);
            var limitError = IsCompared ? null : limits.ValidateStored(record.Key, Chunks.GetLimitedBytes(record));
            if ((limitError ?? chunks.Validate(record)) is { } error)
                throw new ImportLineException(lines.LineNumber, error);
            yield return new SourceRecord(record);
        }
        if (markers.EndError is { } interrupted)
            throw new ImportLineException(lines.LineNumber, interrupted);
        // An empty pipe means that its command has failed. An empty file is a valid export without markers.
        if (lines.LineNumber == 0 && !input.CanSeek)
            throw new BackupFileException("The input is empty. Check the command that produces it.");
        if (chunks.EndError is { } incomplete)
            throw new ImportLineException(lines.LineNumber, $"{incomplete} The input may be truncated.");
    }
}
