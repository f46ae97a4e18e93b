// SslStream reveals nothing about records that carry no data, although a TLS 1.3 key update costs as much as a small command. The
// record headers are not encrypted, so this class compares them with the amount of data that comes out of SslStream:
//
// - A record with data yields at least one byte. If there are more records than bytes, the others are key updates, alerts or
//   empty records, of which a client may send only a few.
// - A TLS 1.3 record has a fixed overhead. Further bytes that yield no data are key updates or padding. The two look the same,
//   so both are charged as key updates.
using System.Buffers;
using Firecloud.Server.Limits;

namespace Firecloud.Server.Access;

/// <summary>Limits and charges the TLS records that one client sends.</summary>
/// <param name="time">The clock that restores the allowance for records without data.</param>
internal sealed class TlsRecordMeter(TimeProvider time)
{
    /// <summary>The content type of the record with which every TLS client starts (RFC 8446, section 5.1).</summary>
    public const byte HandshakeType = 22;

    /// <summary>The number of records that are decrypted before they are charged. As key updates, they take 0.5 ms.</summary>
    public const int MaxRecordsPerScan = 32;

    /// <summary>The allowance for records. Each record uses one, and each second and each byte of data restores one.</summary>
    public const int MaxRecordsWithoutData = 64;

    public const int MaxHandshakeRecords = 256;
    public const int MaxHandshakeBytes = 64 * 1024;

    private const byte ChangeCipherSpecType = 20;
    private const byte ApplicationDataType = 23;
    private const int HeaderBytes = 5;
    private const int Tls13OverheadBytes = 17; // The inner content type and the authentication tag.
    private const int KeyUpdateBytes = 5;

    private long _header; // The low bytes hold the part of the current record's header that has arrived.
    private int _headerLength;
    private long _missingBytes; // The part of the current record's payload that has not arrived.
    private int _records;
    private long _payloadBytes;
    private long _dataBytes;
    private long _allowance = MaxRecordsWithoutData;
    private long _restoredAt = time.GetTimestamp();
    private bool _isEstablished;
    private bool _hasKeyUpdates;

    /// <summary>Gets the reason why the connection must be closed, or null.</summary>
    public string? Violation { get; private set; }

    /// <summary>Ends the handshake.</summary>
    /// <param name="hasKeyUpdates">True for TLS 1.3 and later.</param>
    public void OnEstablished(bool hasKeyUpdates)
    {
        _isEstablished = true;
        _hasKeyUpdates = hasKeyUpdates;
        ResetCounts();
    }

    public void OnDecrypted(int bytes) => _dataBytes += bytes;

    /// <summary>Counts the next records of the input, and returns the number of bytes that may be decrypted.</summary>
    /// <param name="input">The bytes that follow those of the previous call.</param>
    public long Scan(in ReadOnlySequence<byte> input)
    {
        var reader = new SequenceReader<byte>(input);
        var maxRecords = _records + MaxRecordsPerScan;
        while (_records < maxRecords && TryReadHeader(ref reader))
        {
            var bytes = Math.Min(_missingBytes, reader.Remaining);
            reader.Advance(bytes);
            _missingBytes -= bytes;
            if (_missingBytes > 0)
                break;
            _records++;
            _payloadBytes += (ushort)_header;
            _headerLength = 0;
        }
        return reader.Consumed;
    }

    /// <summary>Checks and charges the scanned records. All of their data must have been reported as decrypted.</summary>
    /// <param name="account">The account to charge, or null if only the limits apply.</param>
    public void Settle(ClientAccount? account)
    {
        if (!_isEstablished)
        {
            CheckHandshake();
            return;
        }
        var hiddenBytes = _hasKeyUpdates ? _payloadBytes - _dataBytes - (_records * Tls13OverheadBytes) : 0;
        var keyUpdates = Math.Clamp((hiddenBytes + KeyUpdateBytes - 1) / KeyUpdateBytes, 0, _records);
        // A read that completes no record is charged like a record.
        account?.ChargeDecryption(Math.Max(1, _records), keyUpdates);
        _allowance = Math.Min(MaxRecordsWithoutData, _allowance + _dataBytes - _records);
        if (_allowance < 0)
            RestoreAllowance();
        ResetCounts();
    }

    private bool TryReadHeader(ref SequenceReader<byte> reader)
    {
        while (_headerLength < HeaderBytes)
        {
            if (!reader.TryRead(out var next))
                return false;
            if (_headerLength == 0)
                CheckType(next);
            _header = (_header << 8) | next;
            _headerLength++;
            _missingBytes = (ushort)_header;
        }
        return true;
    }

    private void CheckType(byte type)
    {
        // SslStream also accepts the header format of SSL 2, with which a client could hide the boundaries of its records.
        if (type is < ChangeCipherSpecType or > ApplicationDataType)
            Violation ??= $"The client sent a record of type {type}, which TLS does not define. Enable TLS in the client.";
        else if (type == HandshakeType && _isEstablished)
            Violation ??= "The client tried to renegotiate TLS, which is not supported. Open a new connection instead.";
    }

    private void CheckHandshake()
    {
        if (_records <= MaxHandshakeRecords && _payloadBytes <= MaxHandshakeBytes)
            return;
        Violation ??=
            $"The client's TLS handshake has at least {_payloadBytes} bytes in {_records} records, but the limits are "
            + $"{MaxHandshakeBytes} bytes and {MaxHandshakeRecords} records. Use a shorter certificate chain.";
    }

    private void RestoreAllowance()
    {
        _allowance += Math.Min(MaxRecordsWithoutData, (long)time.GetElapsedTime(_restoredAt).TotalSeconds);
        _restoredAt = time.GetTimestamp();
        if (_allowance >= 0)
            return;
        Violation ??=
            $"The client sent {MaxRecordsWithoutData - _allowance} TLS records without data, such as key updates, but the limit is "
            + $"{MaxRecordsWithoutData} and then one per second. Update the keys less often.";
    }

    private void ResetCounts()
    {
        _records = 0;
        _payloadBytes = 0;
        _dataBytes = 0;
    }
}
