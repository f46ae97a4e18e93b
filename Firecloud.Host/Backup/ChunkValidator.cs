using Firecloud.Common.Logs;
using Firecloud.Protocol.Model;

namespace Firecloud.Host.Backup;

/// <summary>Verifies that the chunks of each collection in a file are consecutive, complete and consistent.</summary>
internal sealed class ChunkValidator
{
    private BackupRecord? _incomplete;
    private StreamValidator? _stream;
    private long _nextOffset;

    /// <summary>Gets the error to report if the file ends here, or null if no collection is incomplete.</summary>
    public string? EndError =>
        _incomplete is { } chunk ? $"{Describe(chunk)} ends after {_nextOffset} of {chunk.Count} elements." : null;

    /// <summary>Checks that a record may follow the previous one. Returns an error message, or null if it may.</summary>
    public string? Validate(BackupRecord record)
    {
        if (_incomplete is { } previous && !Continues(previous, record))
            return EndError;
        if (_incomplete is null && record.Offset > 0)
            return $"{Describe(record)} lacks its first {record.Offset} elements.";
        _nextOffset = record.EndOffset;
        _incomplete = _nextOffset < record.Count ? record : null;
        if (_nextOffset > record.Count)
            return $"{Describe(record)} has more elements than its count of {record.Count}.";
        var error = record is { IsChunk: true, ValueKind: ValueKind.Stream } ? ValidateStream(record) : null;
        return error is null ? null : $"{Describe(record)} is not a valid stream. {error}";
    }

    private static string Describe(BackupRecord chunk) => $"The collection {Escaping.Word(chunk.Key)}";

    private string? ValidateStream(BackupRecord chunk)
    {
        if (chunk.Offset == 0)
            _stream = new StreamValidator();
        var errors = CollectionValue.Decode(chunk.Value, ValueKind.Stream).Select(_stream!.Validate);
        return errors.FirstOrDefault(error => error is not null) ?? (_incomplete is null ? _stream.EndError : null);
    }

    private bool Continues(BackupRecord previous, BackupRecord record) =>
        (record.Offset, record.Count, record.ValueKind, record.Version)
            == (_nextOffset, previous.Count, previous.ValueKind, previous.Version)
        && record.Key.AsSpan().SequenceEqual(previous.Key);
}
