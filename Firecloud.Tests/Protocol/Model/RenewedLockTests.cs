using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;
using Firecloud.Storage.Records;
using Firecloud.TestSupport.Data;
using Xunit;
using Record = Firecloud.Protocol.Model.Record;

namespace Firecloud.Tests.Protocol.Model;

/// <summary>Checks that the record of a renewed distributed lock keeps its fencing token until its value is replaced.</summary>
public sealed class RenewedLockTests
{
    private static readonly RecordVersion Token = Make.Version(1, 1);
    private static readonly RecordVersion Next = Make.Version(2, 1);
    private static readonly Decision Write = Decision.Write([1], 1000, keepsPrevious: false);
    private static readonly Record Renewed = Record
        .None.Apply(Token, Make.Id(1), Write)
        .Apply(Make.Version(1, 2), Make.Id(2), Write with { RenewsLock = true });

    [Fact]
    public void Record_keeps_its_fencing_token_across_a_rewrite_and_a_transaction_lock()
    {
        var locked = Renewed.Apply(
            Next,
            Make.Id(3),
            Decision.NoChange(Outcome.Applied),
            new TransactionLock(default, Token, 1, 1)
        );
        Record[] records =
        [
            Renewed,
            Renewed.WithVersion(Next),
            locked,
            locked.Unlock(Make.Version(2, 2), TransactionStep.CreateFinish(default, null)),
        ];
        Assert.All(records, record => Assert.Equal((Token, Renewed.Version), (record.VisibleVersion, record.Modified)));
        Assert.Equal(Next, Renewed.Apply(Next, Make.Id(3), Write).VisibleVersion);
    }

    [Fact]
    public void Record_keeps_its_fencing_token_when_it_is_stored_and_transmitted()
    {
        var writer = new ByteWriter(Votes.MaxMembers, 1);
        RecordCodec.Write(writer, new StoredRecord(Renewed, false));
        ReplicaCodec.Write(writer, new StoredRecord(Renewed, false), ballotKnown: false);
        var reader = new ByteReader(writer.ToArray(), Votes.MaxMembers, 1);
        Assert.Equal(Token, RecordCodec.Read(ref reader).Record.VisibleVersion);
        Assert.Equal(Token, ReplicaCodec.ReadRecord(ref reader, Ballot.None).Record.VisibleVersion);
    }
}
