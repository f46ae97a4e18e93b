using System.Buffers;
using System.Runtime.InteropServices;
using System.Text;
using System.Text.Encodings.Web;
using System.Text.Json;
using Firecloud.Client;
using Firecloud.Client.Bulk;
using Firecloud.Client.Entries;
using Firecloud.Client.Ranges;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Ranges;

namespace Firecloud.Host.Backup;

/// <summary>Exports and imports keys in the JSON Lines format, which has one JSON object per line.</summary>
internal static class FirecloudLines
{
    private const string DatabaseName = "database";
    private const string ExpiryName = "expiresAtMs";
    private const string LeaseName = "leaseMs";
    private const int OutputBufferBytes = 32 << 10;

    private static readonly JsonWriterOptions WriterOptions = new() { Encoder = JavaScriptEncoder.UnsafeRelaxedJsonEscaping };

    /// <summary>
    /// Exports all keys in byte order, one line per key: {"key":…,"value":…,"version":…}. Keys and values that are not valid
    /// UTF-8 are written as "keyBase64" and "valueBase64". A value that expires also has "expiresAtMs", in milliseconds since the
    /// Unix epoch. A key with a sliding expiration or a lease also has "leaseMs", which is the duration in milliseconds. A hash
    /// has "type":"hash" and the object "fields" or "fieldsBase64" instead of a value. A set has "members", and a sorted set has
    /// "scores", in the same way. A list has "elements". A list or a large collection takes one line for up to 1,000 elements,
    /// with their "offset" and the total "count". The keys are read at one instant if they fit into a snapshot. Otherwise, an
    /// export can contain a part of a transaction that commits during the call. The first and the last line are the
    /// <see cref="ExportMarkers"/>.
    /// </summary>
    /// <param name="client">
    /// A client that is connected to the cluster. If the cluster uses secrets, the client must be configured with the members'
    /// secret.
    /// </param>
    /// <param name="output">The stream to which the lines are written. The stream is left open.</param>
    /// <param name="progress">An optional receiver of progress updates, which are reported about ten times per second.</param>
    /// <param name="onNoSnapshot">An optional callback for the case that the keys are read at different instants.</param>
    /// <param name="cancellationToken">A token that cancels the export.</param>
    /// <returns>The number of keys that were exported.</returns>
    /// <exception cref="FirecloudException">No quorum of members responded.</exception>
    /// <exception cref="IOException">Writing to the output stream failed.</exception>
    public static async Task<long> ExportAsync(
        FirecloudClient client,
        Stream output,
        IProgress<BulkProgress>? progress = null,
        Action? onNoSnapshot = null,
        CancellationToken cancellationToken = default
    )
    {
        await WriteMarkerAsync(output, ExportMarkers.Begin, cancellationToken).ConfigureAwait(false);
        var before = await ClusterView.FetchAsync(client, cancellationToken).ConfigureAwait(false);
        var scan = new RangeScanReader(client);
        // The statistics show that the client may read all keys, whereas a snapshot would omit the others.
        await scan.GetStatisticsAsync(cancellationToken).ConfigureAwait(false);
        var snapshot = await TrySnapshotAsync(client, [KeyInterval.All], isReverse: false, onNoSnapshot, cancellationToken)
            .ConfigureAwait(false);
        var records = snapshot?.ToAsyncEnumerable() ?? scan.ReadAsync(withValues: true, cancellationToken);
        var step = snapshot is null
            ? new ProgressStep("export", progress) { GetFraction = () => scan.Fraction }
            : new ProgressStep("export", progress) { Total = snapshot.Length };
        var count = await WriteAllAsync(client, records, output, step, cancellationToken).ConfigureAwait(false);
        await before.ThrowIfRecreatedAsync(client, "export", cancellationToken).ConfigureAwait(false);
        await WriteMarkerAsync(output, ExportMarkers.End, cancellationToken).ConfigureAwait(false);
        return count;
    }

    /// <summary>
    /// Exports the keys of a range from one database after another, in the range's sort order and in the same format as a full
    /// export. This method does not require the members' secret.
    /// </summary>
    /// <param name="client">A client that is connected to the cluster.</param>
    /// <param name="range">The keys to export.</param>
    /// <param name="output">The stream to which the lines are written. The stream is left open.</param>
    /// <param name="progress">
    /// An optional receiver of progress updates. If it is set, the keys are counted before the export starts.
    /// </param>
    /// <param name="onNoSnapshot">An optional callback for the case that the keys are read at different instants.</param>
    /// <param name="cancellationToken">A token that cancels the export.</param>
    /// <returns>The number of keys that were exported.</returns>
    /// <exception cref="ArgumentException">The range is null or exceeds the cluster's key size limit.</exception>
    /// <exception cref="FirecloudException">A page of keys could not be read.</exception>
    /// <exception cref="IOException">Writing to the output stream failed.</exception>
    public static Task<long> ExportAsync(
        FirecloudClient client,
        KeyRange range,
        Stream output,
        IProgress<BulkProgress>? progress = null,
        Action? onNoSnapshot = null,
        CancellationToken cancellationToken = default
    )
    {
        ArgumentNullException.ThrowIfNull(range);
        KeyRange[] ranges = [.. DatabaseKeys.Numbers.Select(database => range with { Database = database })];
        var records = Array
            .ConvertAll(ranges, each =>
                FirecloudScans.ReadPagesAsync(client.Operations, each, null, ScanOptions.Bulk with { WithValues = true })
            )
            .Aggregate(AsyncEnumerable.Concat)
            .SelectMany(page => BackupRecord.From(page.Entries));
        return RunAsync();

        async Task<long> RunAsync()
        {
            await WriteMarkerAsync(output, ExportMarkers.Begin, cancellationToken).ConfigureAwait(false);
            KeyInterval[] intervals = [.. ranges.SelectMany(GetIntervals)];
            var snapshot = await TrySnapshotAsync(client, intervals, range.IsReverse, onNoSnapshot, cancellationToken)
                .ConfigureAwait(false);
            var total = snapshot?.Length
                ?? await FirecloudScans
                    .CountForProgressAsync(client.Operations, ranges, progress, cancellationToken)
                    .ConfigureAwait(false);
            var step = new ProgressStep("export", progress) { Total = total };
            var count = await WriteAllAsync(client, snapshot?.ToAsyncEnumerable() ?? records, output, step, cancellationToken)
                .ConfigureAwait(false);
            await WriteMarkerAsync(output, ExportMarkers.End, cancellationToken).ConfigureAwait(false);
            return count;
        }
    }

    /// <summary>Exports the intact elements of a corrupt collection.</summary>
    /// <returns>The number of exported elements, and the number that the collection should have.</returns>
    internal static async Task<(long Intact, long Total)> SalvageAsync(
        FirecloudClient client,
        string key,
        Stream output,
        CancellationToken cancellationToken
    )
    {
        ArgumentException.ThrowIfNullOrEmpty(key);
        var counts = (0L, 0L);
        var chunks = new ChunkReader(client, cancellationToken).SalvageAsync(new Key(key), (intact, total) =>
            counts = (intact, total)
        );
        try
        {
            await WriteMarkerAsync(output, ExportMarkers.Begin, cancellationToken).ConfigureAwait(false);
            await WriteAllAsync(client, chunks, output, new ProgressStep("export", null), cancellationToken)
                .ConfigureAwait(false);
            await WriteMarkerAsync(output, ExportMarkers.End, cancellationToken).ConfigureAwait(false);
            return counts;
        }
        catch (MalformedBytesException e)
        {
            throw new FirecloudRefusedException($"The collection cannot be salvaged. {e.Message} Delete the key.", e);
        }
    }

    // Returns the stored keys of a range in its order. An unbounded range of database 0 must not include the other databases.
    private static IEnumerable<KeyInterval> GetIntervals(KeyRange range)
    {
        var parts = new RangeScope([], range.Database).GetParts(DatabaseKeys.ToKeys(range.Database, range.Remaining));
        return range.IsReverse ? parts.Reverse() : parts;
    }

    // Returns null after any refusal. If its cause persists, the scan that replaces the snapshot reports it.
    private static async Task<BackupRecord[]?> TrySnapshotAsync(
        FirecloudClient client,
        KeyInterval[] intervals,
        bool isReverse,
        Action? onNoSnapshot,
        CancellationToken cancellationToken
    )
    {
        var timeoutMs = (int)client.Operations.Timeout.TotalMilliseconds;
        var reads = Array.ConvertAll(intervals, each => new RangeRequest(each, int.MaxValue, timeoutMs)
        {
            WithValues = true,
            IsReverse = isReverse,
            InAllDatabases = true,
            IsBulk = true,
        });
        if (reads.Length == 0)
            return [];
        var request = reads[0].WithExtent(RangeExtent.Whole) with { Others = reads[1..] };
        var response = await client.Ranges.ReadAsync(request, cancellationToken).ConfigureAwait(false);
        cancellationToken.ThrowIfCancellationRequested();
        if (response.Refusal is null)
            return [.. response.Others.Prepend(response).SelectMany(each => BackupRecord.From(each.Entries))];
        if (response.Refusal.Value.Reason != RefusalCode.PermissionDenied)
            onNoSnapshot?.Invoke();
        return null;
    }

    private static async Task WriteMarkerAsync(Stream output, ReadOnlyMemory<byte> marker, CancellationToken cancellationToken)
    {
        await output.WriteAsync(marker, cancellationToken).ConfigureAwait(false);
        await output.FlushAsync(cancellationToken).ConfigureAwait(false);
    }

    // The markers are left to the caller, because they must enclose every step that can fail.
    private static async Task<long> WriteAllAsync(
        FirecloudClient client,
        IAsyncEnumerable<BackupRecord> source,
        Stream output,
        ProgressStep step,
        CancellationToken cancellationToken
    )
    {
        using var lines = new MemoryStream();
        await foreach (var record in new ChunkReader(client, cancellationToken).ExpandAsync(source).ConfigureAwait(false))
        {
            Write(lines, record);
            if (lines.Length >= OutputBufferBytes)
                await WriteLinesAsync().ConfigureAwait(false);
            step.Add(record.KeyCount, record.Size);
        }
        await WriteLinesAsync().ConfigureAwait(false);
        return step.Complete();

        async Task WriteLinesAsync()
        {
            await output.WriteAsync(lines.GetBuffer().AsMemory(0, (int)lines.Length), cancellationToken).ConfigureAwait(false);
            lines.SetLength(0);
        }
    }

    internal static void Write(Stream line, BackupRecord record)
    {
        using (var json = new Utf8JsonWriter(line, WriterOptions))
        {
            json.WriteStartObject();
            ValueFormat.WriteBytes(json, "key", DatabaseKeys.ToName(record.Key));
            if (DatabaseKeys.GetNumber(record.Key) is > 0 and var database)
                json.WriteNumber(DatabaseName, database);
            if (record.IsChunk)
            {
                var type = ValueKinds.ToType(record.ValueKind);
                ValueFormat.WriteElements(json, type, CollectionValue.Decode(record.Value, type));
                json.WriteNumber("offset", record.Offset);
                json.WriteNumber("count", record.Count);
            }
            else
            {
                ValueFormat.WriteJsonProperties(json, record.Value, record.ValueKind);
            }
            json.WriteString("version", record.Version.ToString());
            if (record.ExpiresAt != 0)
                json.WriteNumber(ExpiryName, record.ExpiresAt);
            if (record.LeaseMs != 0)
                json.WriteNumber(LeaseName, record.LeaseMs);
            json.WriteEndObject();
        }
        line.WriteByte((byte)'\n');
    }

    /// <summary>Parses one JSON line into a record.</summary>
    /// <exception cref="ImportLineException">The line is invalid.</exception>
    internal static BackupRecord Read(ReadOnlyMemory<byte> line, long lineNumber)
    {
        try
        {
            using var json = JsonDocument.Parse(line);
            if (json.RootElement.ValueKind != JsonValueKind.Object)
                throw new ImportLineException(lineNumber, "The line is not a JSON object.");
            return ReadRecord(json.RootElement, lineNumber);
        }
        catch (JsonException e)
        {
            // The position in the parser's message counts the lines of its own input.
            var reason = e.Message.Split(" LineNumber:")[0];
            throw new ImportLineException(
                lineNumber,
                $"The line is not valid JSON at byte {e.BytePositionInLine + 1}: {reason} Each line must be one complete object."
            );
        }
        // The parser validates a string only when it is read.
        catch (InvalidOperationException)
        {
            throw new ImportLineException(
                lineNumber,
                "The line contains an unpaired surrogate or invalid UTF-8. Save the file as UTF-8."
            );
        }
    }

    internal static byte[] SortFields(byte[] fields) =>
        HashValue.IsWellFormed(fields)
            ? fields
            : HashValue.Encode(CollectionValue.Decode(fields, ValueKind.Hash).Select(f => (f.Name.ToArray(), f.Value.ToArray())));

    private static int ReadDatabase(JsonElement value, long lineNumber) =>
        value.ValueKind == JsonValueKind.Number && value.TryGetInt32(out var database) && DatabaseKeys.Exists(database)
            ? database
            : throw new ImportLineException(
                lineNumber,
                $"\"{DatabaseName}\" must be an integer from 0 to {DatabaseKeys.Count - 1}."
            );

    private static BackupRecord ReadRecord(JsonElement line, long lineNumber)
    {
        byte[]? key = null,
            value = null;
        var version = RecordVersion.None;
        var database = 0;
        var expiresAt = 0L;
        var leaseMs = 0L;
        var kind = ValueKind.String;
        ValueKind? declaredKind = null;
        var offset = 0L;
        var count = 0L;
        foreach (var property in line.EnumerateObject())
        {
            switch (property.Name)
            {
                case "key" or "keyBase64":
                    key = ReadBytesField(key, property, lineNumber);
                    break;
                case "value" or "valueBase64":
                    value = ReadBytesField(value, property, lineNumber);
                    break;
                case "fields" or "fieldsBase64":
                    kind = ValueKind.Hash;
                    value = ReadContent(value, property, kind, lineNumber);
                    break;
                case "members" or "membersBase64":
                    kind = ValueKind.Set;
                    value = ReadContent(value, property, kind, lineNumber);
                    break;
                case "scores" or "scoresBase64":
                    kind = ValueKind.SortedSet;
                    value = ReadContent(value, property, kind, lineNumber);
                    break;
                case "elements" or "elementsBase64":
                    kind = ValueKind.List;
                    value = ReadContent(value, property, kind, lineNumber);
                    break;
                case "entries":
                    kind = ValueKind.Stream;
                    value = ReadContent(value, property, kind, lineNumber);
                    break;
                case "offset":
                    offset = ReadElementCount(property, min: 0, lineNumber);
                    break;
                case "count":
                    count = ReadElementCount(property, min: 1, lineNumber);
                    break;
                case "type":
                    declaredKind = ReadType(property.Value, lineNumber);
                    break;
                case "version":
                    version = ReadVersion(property.Value, lineNumber);
                    break;
                case DatabaseName:
                    database = ReadDatabase(property.Value, lineNumber);
                    break;
                case LeaseName:
                    leaseMs = ReadLease(property.Value, lineNumber);
                    break;
                case ExpiryName:
                    expiresAt = ReadExpiry(property.Value, lineNumber);
                    break;
                default:
                    throw UnknownField(property, lineNumber);
            }
        }
        CheckDeclaredType(declaredKind, kind, lineNumber);
        if (key is null)
            throw new ImportLineException(lineNumber, "The line has no key. Add a \"key\" or \"keyBase64\" field.");
        if (DatabaseKeys.Contains(key))
            throw new ImportLineException(lineNumber, DatabaseKeys.Error);
        var record = new BackupRecord(
            DatabaseKeys.ToKey(database, key),
            value
                ?? throw new ImportLineException(lineNumber, "The line has no value. Add a \"value\" or \"valueBase64\" field."),
            version,
            expiresAt
        )
        {
            LeaseMs = leaseMs,
            ValueKind = kind,
        };
        if (count > 0 ? kind == ValueKind.String : offset > 0)
            throw new ImportLineException(
                lineNumber,
                "\"offset\" requires \"count\", and \"count\" requires a collection instead of a string."
            );
        return count > 0 ? record with { ValueKind = ValueKinds.ToTree(kind), Offset = offset, Count = count }
            : ValueKinds.IsTree(kind) ? record with { Count = HashValue.CountFields(value) }
            : kind != ValueKind.String ? record with { Value = SortFields(value) }
            : record;
    }

    private static ImportLineException UnknownField(JsonProperty property, long lineNumber) =>
        new(
            lineNumber,
            $"The field \"{property.Name}\" is not known. The valid fields are key, keyBase64, value, valueBase64, version, "
                + $"type, fields, fieldsBase64, members, membersBase64, scores, scoresBase64, elements, "
                + $"elementsBase64, entries, offset, count, {DatabaseName}, {ExpiryName} and {LeaseName}."
        );

    private static void CheckDeclaredType(ValueKind? declaredKind, ValueKind kind, long lineNumber)
    {
        if (declaredKind is not null && declaredKind != kind)
            throw new ImportLineException(
                lineNumber,
                "The type does not match the other fields. A hash requires \"fields\", a set requires \"members\", "
                    + "a zset requires \"scores\", a list requires \"elements\", a stream requires \"entries\", "
                    + "and a string requires \"value\"."
            );
    }

    private static long ReadElementCount(JsonProperty property, int min, long lineNumber) =>
        property.Value.ValueKind == JsonValueKind.Number && property.Value.TryGetInt64(out var number) && number >= min
            ? number
            : throw new ImportLineException(lineNumber, $"\"{property.Name}\" is not an integer of at least {min}.");

    private static ValueKind ReadType(JsonElement value, long lineNumber)
    {
        var text = Encoding.UTF8.GetString(JsonMarshal.GetRawUtf8Value(value));
        return Enum.GetValues<ValueKind>()
            .Cast<ValueKind?>()
            .FirstOrDefault(kind => text == $"\"{ValueKinds.GetName(kind!.Value)}\"")
            ?? throw new ImportLineException(
                lineNumber,
                "\"type\" is not a known type. Specify \"string\", \"hash\", \"list\", \"set\", \"zset\" or \"stream\"."
            );
    }

    private static byte[] ReadContent(byte[]? existing, JsonProperty property, ValueKind kind, long lineNumber)
    {
        if (existing is not null)
            throw new ImportLineException(lineNumber, $"The line has more than one value. Remove \"{property.Name}\".");
        var isBase64 = property.Name.EndsWith("Base64", StringComparison.Ordinal);
        try
        {
            List<(byte[], byte[])> fields = kind switch
            {
                ValueKind.Hash =>
                [
                    .. property.Value.EnumerateObject().Select(f => (Decode(f.Name), Decode(f.Value.GetString()))),
                ],
                ValueKind.Set or ValueKind.List =>
                [
                    .. property.Value.EnumerateArray().Select(m => (Decode(m.GetString()), Array.Empty<byte>())),
                ],
                ValueKind.Stream =>
                [
                    .. property.Value.EnumerateArray().Select(StreamJson.Read).Select(r => (r.Name.ToArray(), r.Value.ToArray())),
                ],
                _ => [.. property.Value.EnumerateObject().Select(m => (Decode(m.Name), ReadScore(m.Value)))],
            };
            var output = new ArrayBufferWriter<byte>();
            foreach (var (name, value) in fields)
                HashValue.WriteField(output, name, value);
            return fields.Count > 0
                ? output.WrittenSpan.ToArray()
                : throw new ImportLineException(
                    lineNumber,
                    $"\"{property.Name}\" is empty. Specify at least one field or member."
                );
        }
        catch (Exception e) when (e is InvalidOperationException or FormatException)
        {
            var strings = $"valid {(isBase64 ? "Base64" : "text")} strings";
            var expected = kind switch
            {
                ValueKind.Hash => $"an object whose names and values are {strings}",
                ValueKind.Set or ValueKind.List => $"an array of {strings}",
                ValueKind.Stream => """an array of stream records, such as {"id":"1-0","fields":["name","value"]}""",
                _ => $"an object whose names are {strings} and whose values are numbers, \"inf\" or \"-inf\"",
            };
            throw new ImportLineException(lineNumber, $"\"{property.Name}\" is not {expected}.");
        }

        static byte[] ReadScore(JsonElement score) =>
            CollectionValue.EncodeScore(
                score.ValueKind == JsonValueKind.Number ? score.GetDouble()
                : score.ValueEquals("inf") ? double.PositiveInfinity
                : score.ValueEquals("-inf") ? double.NegativeInfinity
                : throw new FormatException()
            );

        byte[] Decode(string? text) =>
            text is null ? throw new FormatException()
            : isBase64 ? Convert.FromBase64String(text)
            : Encoding.UTF8.GetBytes(text);
    }

    private static long ReadExpiry(JsonElement value, long lineNumber) =>
        value.ValueKind == JsonValueKind.Number && value.TryGetInt64(out var time) && time > 0
            ? time
            : throw new ImportLineException(
                lineNumber,
                $"\"{ExpiryName}\" is not a valid time. Specify a positive number of milliseconds since the Unix epoch."
            );

    private static long ReadLease(JsonElement value, long lineNumber) =>
        value.ValueKind == JsonValueKind.Number && value.TryGetInt64(out var ms) && ms is > 0 and <= Operation.MaxLeaseMs
            ? ms
            : throw new ImportLineException(
                lineNumber,
                $"\"{LeaseName}\" is not a duration between 1 and {Operation.MaxLeaseMs} ms."
            );

    // Parse the raw JSON text instead of calling GetString, which throws on invalid Unicode. No unescaping is needed, because a
    // valid version contains no escape sequences.
    private static RecordVersion ReadVersion(JsonElement value, long lineNumber) =>
        RecordVersion.TryParse(Encoding.UTF8.GetString(JsonMarshal.GetRawUtf8Value(value).Trim((byte)'"')), out var version)
            ? version
            : throw new ImportLineException(
                lineNumber,
                "\"version\" is not a version string. Use a value from an export, for example \"1.4.0.9f3c.17\", or remove the field."
            );

    private static byte[] ReadBytesField(byte[]? existing, JsonProperty property, long lineNumber)
    {
        if (existing is not null)
            throw new ImportLineException(lineNumber, $"The field \"{property.Name}\" is specified more than once.");
        if (property.Value.ValueKind != JsonValueKind.String)
            throw new ImportLineException(lineNumber, $"The field \"{property.Name}\" is not a string.");
        if (property.Name.EndsWith("Base64", StringComparison.Ordinal))
        {
            return property.Value.TryGetBytesFromBase64(out var bytes)
                ? bytes
                : throw new ImportLineException(lineNumber, $"The field \"{property.Name}\" is not valid Base64.");
        }
        try
        {
            return Encoding.UTF8.GetBytes(property.Value.GetString()!);
        }
        catch (InvalidOperationException)
        {
            throw new ImportLineException(
                lineNumber,
                $"The field \"{property.Name}\" is not valid text, because it contains an unpaired surrogate or invalid UTF-8."
            );
        }
    }
}

/// <summary>Thrown when a line of an import is invalid.</summary>
/// <param name="line">The one-based number of the invalid line.</param>
/// <param name="reason">The reason why the line is invalid.</param>
internal sealed class ImportLineException(long line, string reason) : Exception($"Line {line}: {reason}")
{
    /// <summary>Gets the one-based number of the invalid line.</summary>
    public long Line { get; } = line;
}
