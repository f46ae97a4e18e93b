using System.Buffers;
using System.Globalization;
using System.IO.Pipelines;
using System.Text;
using System.Text.Json;
using Firecloud.Host.Backup;
using Firecloud.Protocol.Model;

namespace Firecloud.Host.Migration;

/// <summary>Reads the output of <c>etcdctl get -w json</c> token by token, because all keys are in one JSON object.</summary>
/// <param name="input">The JSON text.</param>
/// <param name="prefix">The bytes that are prepended to each key.</param>
/// <param name="stop">A token that cancels the reads.</param>
internal sealed class EtcdSource(Stream input, byte[] prefix, CancellationToken stop) : ITransferSource
{
    private const int MaxTokenBytes = 256 << 20;
    private const int MaxQuotedLength = 64;
    private const string LeaseError = "The key has a lease, whose remaining time the file lacks. Let its owner create it again.";

    private JsonReaderState _state;
    private string? _section;
    private string? _field;
    private (byte[]? Key, byte[]? Value, bool HasLease) _entry;
    private long _parsedBytes;
    private long _keys;
    private long _declaredKeys;
    private bool _hasHeader;
    private bool _hasValues;

    public double Fraction => input.CanSeek ? (double)input.Position / Math.Max(1, input.Length) : 0;

    public async IAsyncEnumerable<SourceRecord> ReadAsync()
    {
        using var text = new StreamReader(input, Encoding.UTF8, detectEncodingFromByteOrderMarks: true, 1 << 16, leaveOpen: true);
        var pipe = new Pipe(new PipeOptions(pauseWriterThreshold: 0));
        var block = new char[1 << 20];
        for (var read = default(ReadResult); !read.IsCompleted; )
        {
            var length = await text.ReadBlockAsync(block, stop);
            Encoding.UTF8.GetBytes(block.AsSpan(0, length), pipe.Writer);
            if (length == 0)
                await pipe.Writer.CompleteAsync();
            else
                await pipe.Writer.FlushAsync(stop);
            read = await pipe.Reader.ReadAsync(stop);
            if (read.Buffer.Length > MaxTokenBytes)
                throw CreateError($"A value has more than {MaxTokenBytes} characters.");
            List<SourceRecord> records = [];
            pipe.Reader.AdvanceTo(Parse(read.Buffer, read.IsCompleted, records), read.Buffer.End);
            foreach (var record in records)
                yield return record;
        }
        await pipe.Reader.CompleteAsync();
        if (!_hasHeader)
            throw CreateError("It has no header.");
        if (_keys != _declaredKeys)
            throw CreateError($"It has {_keys} keys, but its count is {_declaredKeys}.");
        if (_keys > 0 && !_hasValues)
            throw CreateError("No key has a value.");
    }

    private static BackupFileException CreateError(string reason) =>
        new(
            $"The input is not a complete etcd range. {reason} "
                + "Create it with: etcdctl get \"\" --prefix -w json, without --limit or --keys-only."
        );

    private static BackupFileException CreateFieldError(string name) =>
        CreateError($"The field \"{name[..Math.Min(name.Length, MaxQuotedLength)]}\" is not known.");

    // The HTTP gateway of etcd writes numbers as strings.
    private static long ReadNumber(ref Utf8JsonReader json) =>
        json.TokenType == JsonTokenType.String ? long.Parse(json.GetString()!, CultureInfo.InvariantCulture) : json.GetInt64();

    private SequencePosition Parse(ReadOnlySequence<byte> buffer, bool isLast, List<SourceRecord> records)
    {
        var json = new Utf8JsonReader(buffer, isLast, _state);
        try
        {
            while (json.Read())
                ReadToken(ref json, records);
        }
        catch (Exception e) when (e is JsonException or FormatException or InvalidOperationException or OverflowException)
        {
            // The parser's message can quote the rest of the buffer, including the values of other keys.
            throw CreateError(
                $"The JSON is invalid or truncated near byte {_parsedBytes + json.BytesConsumed}, or the text is neither UTF-8 "
                    + "nor UTF-16 with a byte order mark."
            );
        }
        _state = json.CurrentState;
        _parsedBytes += json.BytesConsumed;
        return buffer.GetPosition(json.BytesConsumed);
    }

    private void ReadToken(ref Utf8JsonReader json, List<SourceRecord> records)
    {
        switch (json.CurrentDepth, _section, json.TokenType)
        {
            case (1, _, JsonTokenType.PropertyName):
                _section = json.GetString();
                _hasHeader |= _section == "header";
                if (_section is not ("header" or "kvs" or "more" or "count"))
                    throw CreateFieldError(_section!);
                break;
            case (1, "more", JsonTokenType.True):
                throw CreateError("It has \"more\":true.");
            case (1, "count", _):
                _declaredKeys = ReadNumber(ref json);
                break;
            case (2, "kvs", JsonTokenType.EndObject):
                byte[] key = [.. prefix, .. _entry.Key ?? throw CreateError($"Entry {_keys + 1} has no key.")];
                // Default to an empty value, because etcd omits the value field from the JSON when it is empty.
                records.Add(new(new(key, _entry.Value ?? [], RecordVersion.None, 0), _entry.HasLease ? LeaseError : null));
                _entry = default;
                _keys++;
                break;
            case (3, "kvs", JsonTokenType.PropertyName):
                _field = json.GetString();
                // A misspelled "value" would otherwise be imported as an empty value.
                if (_field is not ("key" or "value" or "lease" or "version" or "create_revision" or "mod_revision"))
                    throw CreateFieldError(_field!);
                break;
            case (3, "kvs", _) when _field == "key":
                _entry.Key = json.GetBytesFromBase64();
                break;
            case (3, "kvs", _) when _field == "value":
                _entry.Value = json.GetBytesFromBase64();
                _hasValues = true;
                break;
            case (3, "kvs", _) when _field == "lease":
                _entry.HasLease = ReadNumber(ref json) != 0;
                break;
        }
    }
}
