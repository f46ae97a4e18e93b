using Firecloud.Protocol.Model;
using Firecloud.Storage.Records;
using Firecloud.TestSupport.Data;
using Xunit;
using Record = Firecloud.Protocol.Model.Record;

namespace Firecloud.Tests.Storage;

/// <summary>Pins the on-disk encoding of a record's value types (see docs/internals/storage-format.md).</summary>
public class RecordTypeEncodingTests
{
    private const string Version = "010100010000000000000001";

    [Theory]
    [InlineData(ValueKind.String, ValueKind.String, $"31{Version}01AA01BB0000")]
    [InlineData(ValueKind.Hash, ValueKind.String, $"B1{Version}0101AA01BB0000")]
    [InlineData(ValueKind.String, ValueKind.Hash, $"B1{Version}0801AA01BB0000")]
    [InlineData(ValueKind.SortedSetTree, ValueKind.SetTree, $"B1{Version}370001AA01BB0000")]
    [InlineData(ValueKind.SortedSetTree, ValueKind.SortedSetTree, $"B1{Version}3F000001AA01BB0000")]
    [InlineData(ValueKind.Stream, ValueKind.SortedSetTree, $"B1{Version}3F010001AA01BB0000")]
    [InlineData(ValueKind.String, ValueKind.Stream, $"B1{Version}380101AA01BB0000")]
    internal void Encoded_record_has_an_extension_only_for_a_collection(ValueKind kind, ValueKind previousKind, string hex)
    {
        var record = new Record
        {
            Version = Make.Version(1, 1),
            Value = [0xAA],
            ValueKind = kind,
            Previous = [0xBB],
            PreviousKind = previousKind,
        };
        var writer = new ByteWriter(4, 1);
        RecordCodec.Write(writer, new StoredRecord(record, false));
        Assert.Equal(hex, Convert.ToHexString(writer.ToArray()));
    }

    [Theory]
    [InlineData("41")]
    [InlineData("81")]
    [InlineData("07F0")]
    [InlineData("38F0")]
    public void Record_is_rejected_when_it_has_an_invalid_extension(string extension) =>
        Assert.Throws<MalformedBytesException>(() =>
        {
            var reader = new ByteReader(Convert.FromHexString($"B1{Version}{extension}01AA01BB0000"), 4, 1);
            RecordCodec.Read(ref reader);
        });
}
