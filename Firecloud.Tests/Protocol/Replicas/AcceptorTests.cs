// Tests how a replica handles Read, Prepare, Accept and Confirm requests. The tests also cover purged tombstones and records that
// were copied by recovery or repair. See docs/internals/protocol.md.
using Firecloud.Common.Primitives;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Storage;
using Firecloud.TestSupport.Data;
using Xunit;
using Record = Firecloud.Protocol.Model.Record;

namespace Firecloud.Tests.Protocol.Replicas;

public class AcceptorTests
{
    private readonly MemoryRecordStore _store = new(shards: 2, members: 4);
    private readonly Acceptor _acceptor;

    public AcceptorTests() => _acceptor = new Acceptor(_store, self: 2, epoch: 1) { Marks = Make.Marks(_store) };

    [Theory]
    [InlineData(ReplicaOperation.Prepare)]
    [InlineData(ReplicaOperation.Accept)]
    [InlineData(ReplicaOperation.Confirm)]
    public void Acceptor_raises_its_promised_ballot_on_a_Prepare_Accept_or_Confirm_request(object operationValue)
    {
        var operation = (ReplicaOperation)operationValue;
        Assert.NotEqual(ReplicaStatus.Refused, Send(operation, Make.Ballot(5)).Status);
        Assert.Equal(Make.Ballot(5), _store.GetPromised(0));
        Assert.True(_store.GetPromised(1).IsNone, "A promise must apply to only one shard.");
    }

    [Fact]
    public void Acceptor_serves_a_Read_without_checking_or_changing_its_promise()
    {
        Send(ReplicaOperation.Confirm, Make.Ballot(5));
        Assert.Equal(ReplicaStatus.RecordReturned, Send(ReplicaOperation.Read, Ballot.None).Status);
        Assert.Equal(Make.Ballot(5), _store.GetPromised(0));
    }

    [Theory]
    [InlineData(4096, 0, false)]
    [InlineData(4097, 0, true)]
    [InlineData(4097, 2, false)] // The request comes from the local coordinator.
    public void Replica_omits_a_large_value_from_a_read_response_to_another_node(int length, int from, bool isWithheld)
    {
        Accept(Make.BlindWriteRecord(Make.Version(1, 1), new string('v', length)));
        var request = new ReplicaRequest(from, 1, 1, [new ReplicaItem(ReplicaOperation.Read, 1, 0, Ballot.None, Make.Key, null)]);
        var stored = Assert.Single(_acceptor.Handle(request)!.Items).Stored;
        Assert.Equal(
            (isWithheld, isWithheld ? null : length, Make.Version(1, 1)),
            (stored.IsValueOmitted, stored.Record.Value?.Length, stored.Record.Version)
        );
        Assert.Equal(length, Send(ReplicaOperation.Prepare, Make.Ballot(2)).Stored.Record.Value!.Length);
    }

    // The replica has promised no ballot, but it holds a copied record with ballot 5. If it acknowledged an Accept with ballot 4,
    // it would vote for a record that it does not store. Mutation tests cover this rule with the mutant
    // UnacceptedRecordAbovePromise.
    [Fact]
    public void Acceptor_rejects_an_Accept_below_the_ballot_of_its_stored_record()
    {
        var store = new MemoryRecordStore(2, 4) { AllowsBallotAbovePromise = true };
        store.Replace(
            0,
            Make.Key,
            default,
            new StoredRecord(Make.BlindWriteRecord(Make.Version(5, 1), "heard"), IsUnaccepted: true)
        );
        var item = new ReplicaItem(
            ReplicaOperation.Accept,
            1,
            0,
            Make.Ballot(4),
            Make.Key,
            Make.BlindWriteRecord(Make.Version(4, 1), "v")
        );
        var response = new Acceptor(store, 2, 1) { Marks = Make.Marks(store) }
            .Handle(new ReplicaRequest(0, 1, 1, [item]))!
            .Items.Single();
        Assert.Equal((ReplicaStatus.Refused, Make.Ballot(5)), (response.Status, response.Promised));
    }

    [Fact]
    public void Store_throws_for_a_record_whose_ballot_exceeds_the_promised_ballot()
    {
        var record = new StoredRecord(Make.BlindWriteRecord(Make.Version(5, 1), "v"), IsUnaccepted: true);
        Assert.Throws<InvariantViolationException>(() => _store.Replace(0, Make.Key, default, record));
    }

    [Theory]
    [InlineData(ReplicaOperation.Prepare)]
    [InlineData(ReplicaOperation.Accept)]
    [InlineData(ReplicaOperation.Confirm)]
    public void Acceptor_rejects_a_lower_ballot_and_returns_the_promised_ballot(object operationValue)
    {
        var operation = (ReplicaOperation)operationValue;
        Send(ReplicaOperation.Confirm, Make.Ballot(5, node: 1));
        var response = Send(operation, Make.Ballot(5, node: 0));
        Assert.Equal((ReplicaStatus.Refused, Make.Ballot(5, node: 1)), (response.Status, response.Promised));
        Assert.False(_store.Get(0, Make.Key).Record.Exists, "A rejected Accept must not store a record.");
        Assert.NotEqual(ReplicaStatus.Refused, Send(operation, Make.Ballot(5, node: 1)).Status);
    }

    [Fact]
    public void Acceptor_replaces_its_stored_record_only_with_a_higher_version()
    {
        Accept(Make.BlindWriteRecord(Make.Version(1, 2), "new"));
        Assert.Equal(ReplicaStatus.Ok, Accept(Make.BlindWriteRecord(Make.Version(1, 1), "old")).Status);
        Assert.Equal("new", Make.Text(_store.Get(0, Make.Key).Record.Value));
        Accept(Make.BlindWriteRecord(Make.Version(1, 3), "newest"));
        Assert.Equal("newest", Make.Text(_store.Get(0, Make.Key).Record.Value));
    }

    [Fact]
    public void Acceptor_keeps_the_stored_value_on_a_second_Accept_of_the_same_version()
    {
        Accept(Make.BlindWriteRecord(Make.Version(1, 1), "v"));
        Assert.Equal(ReplicaStatus.Ok, Accept(Make.BlindWriteRecord(Make.Version(1, 1), "other")).Status);
        Assert.Equal("v", Make.Text(_store.Get(0, Make.Key).Record.Value));
    }

    [Fact]
    public void Record_copied_by_repair_is_marked_accepted_only_by_an_Accept_with_an_equal_or_higher_version()
    {
        StoreUnaccepted(Make.Version(1, 2));
        Accept(Make.BlindWriteRecord(Make.Version(1, 1), "v"));
        Assert.True(_store.Get(0, Make.Key).IsUnaccepted);
        Accept(Make.BlindWriteRecord(Make.Version(1, 2), "v"));
        Assert.False(_store.Get(0, Make.Key).IsUnaccepted);
        StoreUnaccepted(Make.Version(1, 3));
        Accept(Make.BlindWriteRecord(Make.Version(1, 4), "v"));
        Assert.False(_store.Get(0, Make.Key).IsUnaccepted);
    }

    [Fact]
    public void Prepare_and_Read_return_the_record_with_its_metadata()
    {
        StoreUnaccepted(Make.Version(1, 2));
        _store.RaisePurgeWatermark(0, Make.Version(1, 1));
        foreach (
            var response in new[] { Send(ReplicaOperation.Prepare, Make.Ballot(2)), Send(ReplicaOperation.Read, Ballot.None) }
        )
        {
            Assert.Equal(
                (ReplicaStatus.RecordReturned, true, Make.Version(1, 2)),
                (response.Status, response.Stored.IsUnaccepted, response.Stored.Record.Version)
            );
            Assert.Equal(Make.Version(1, 1), response.PurgeWatermark);
        }
    }

    [Fact]
    public void Acceptor_creates_a_key_only_if_the_write_is_newer_than_all_purged_tombstones()
    {
        _store.RaisePurgeWatermark(0, Make.Version(1, 5));
        Assert.Equal(ReplicaStatus.TooOld, Accept(Make.BlindWriteRecord(Make.Version(1, 5), "v")).Status);
        Assert.False(_store.Get(0, Make.Key).Record.Exists);
        Assert.Equal(ReplicaStatus.Ok, Accept(Make.BlindWriteRecord(Make.Version(1, 6), "v")).Status);
        // A write that is older than a purged tombstone is rejected only if its key is absent. The key now exists, so the replica
        // acknowledges the old write as it would any other superseded write.
        Assert.Equal(ReplicaStatus.Ok, Accept(Make.BlindWriteRecord(Make.Version(1, 4), "v")).Status);
    }

    [Fact]
    public void Acceptor_ignores_a_request_from_another_epoch()
    {
        var item = new ReplicaItem(ReplicaOperation.Read, 1, 0, Ballot.None, Make.Key, null);
        Assert.Null(_acceptor.Handle(new ReplicaRequest(0, 2, 1, [item])));
    }

    [Fact]
    public void Acceptor_response_identifies_the_replica_and_the_request()
    {
        _store.CrashVector = new CrashVector([0, 3, 1, 0]);
        ReplicaItem[] items =
        [
            new(ReplicaOperation.Read, 11, 0, Ballot.None, Make.Key, null),
            new(ReplicaOperation.Confirm, 12, 1, Make.Ballot(1), default, null),
        ];
        var response = _acceptor.Handle(new ReplicaRequest(1, 1, 77, items))!;
        Assert.Equal(
            (2, 1u, 77ul, new CrashVector([0, 3, 1, 0])),
            (response.From, response.Epoch, response.Boot, response.CrashVector)
        );
        Assert.Equal([11ul, 12ul], response.Items.Select(i => i.CallId));
    }

    [Fact]
    public void Acceptor_throws_if_the_ballot_of_an_Accept_differs_from_the_ballot_of_its_record() =>
        Assert.Throws<InvariantViolationException>(() =>
            _acceptor.Handle(
                new ReplicaRequest(
                    0,
                    1,
                    1,
                    [new(ReplicaOperation.Accept, 1, 0, Make.Ballot(9), Make.Key, Make.BlindWriteRecord(Make.Version(1, 1), "v"))]
                )
            )
        );

    private ReplicaResponseItem Send(ReplicaOperation operation, Ballot ballot)
    {
        var record = operation == ReplicaOperation.Accept ? Make.BlindWriteRecord(new RecordVersion(ballot, 1), "v") : null;
        return Handle(new ReplicaItem(operation, 1, 0, ballot, Make.Key, record));
    }

    private ReplicaResponseItem Accept(Record record) =>
        Handle(new ReplicaItem(ReplicaOperation.Accept, 1, 0, record.Version.Ballot, Make.Key, record));

    private ReplicaResponseItem Handle(ReplicaItem item) => _acceptor.Handle(new ReplicaRequest(0, 1, 1, [item]))!.Items.Single();

    private void StoreUnaccepted(RecordVersion version) =>
        _store.StoreRecord(0, Make.Key, new StoredRecord(Make.BlindWriteRecord(version, "v"), IsUnaccepted: true));
}
