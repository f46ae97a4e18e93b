using Firecloud.Protocol.Model;

namespace Firecloud.Host.Backup;

/// <summary>Reads the format of <see cref="FirecloudLines"/>. A seekable stream can be read repeatedly.</summary>
/// <param name="input">The lines.</param>
/// <param name="limits">The size limits of the cluster.</param>
/// <param name="stop">A token that cancels the reads.</param>
internal sealed class LinesSource(Stream input, SizeLimits limits, CancellationToken stop) : ITransferSource
{
    private readonly long _start = input.CanSeek ? input.Position : 0;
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
        if (input.CanSeek)
            input.Position = _start;
        // JSON escaping expands one byte to at most six characters, which bounds the length of a valid line.
        var lines = new LineReader(input, 6 * (limits.MaxKeyBytes + Math.Max(limits.MaxValueBytes, Chunks.MaxBytes)) + 4096);
        var chunks = new ChunkValidator();
        while (await lines.ReadLineAsync(stop).ConfigureAwait(false) is { } line)
        {
            // Skip the UTF-8 byte order mark that some Windows editors write at the start of a file.
            var text = lines.LineNumber == 1 && line.Span.StartsWith("\uFEFF"u8) ? line["\uFEFF"u8.Length..] : line;
            if (text.Span.Trim(" \t\r"u8).IsEmpty)
                continue;
            var record = FirecloudLines.Read(text, lines.LineNumber);
            _databases.Add(DatabaseKeys.GetNumber(record.Key));
            record = record.PrependToName(Prefix);
            var limitError = IsCompared ? null : limits.ValidateStored(record.Key, Chunks.GetLimitedBytes(record));
            if ((limitError ?? chunks.Validate(record)) is { } error)
                throw new ImportLineException(lines.LineNumber, error);
            yield return new SourceRecord(record);
        }
        if (chunks.EndError is { } incomplete)
            throw new ImportLineException(lines.LineNumber, $"{incomplete} The input may be truncated.");
    }
}
