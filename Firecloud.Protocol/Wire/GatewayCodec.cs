using Firecloud.Common.Primitives;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Wire;

/// <summary>Encodes and decodes the messages between gateways and coordinators.</summary>
internal static class GatewayCodec
{
    private const byte HasValue = 1;
    private const byte ValueKnown = 2;
    private const byte IsOutcomeRecorded = 4;
    private const byte HasExpiry = 8;
    private const byte HasExpired = 16;

    // The flags in a reply's outcome byte that mark its optional fields.
    private const byte HasRecords = 8;
    private const byte WasSpeculative = 16;
    private const byte HasClockUncertainty = 32;
    private const byte HasDelay = 64;
    private const byte HasReadVersion = 128;

    // The flags of a hand-over.
    private const byte HasReleased = 1;
    private const byte HasWrittenKeys = 2;

    // The bits of an operation's flags byte.
    private const byte ReturnsOld = 1;
    private const byte ReturnsExpiry = 2;
    private const byte ReturnsNew = 4; // Only in an update.
    private const byte IsBulk = 4; // Only in a put, a delete or an update that creates a key.
    private const byte IsSpeculative = 4; // Only in a Lock or Peek.
    private const byte SettlesKey = 4; // Only in a Check.
    private const byte ExpiresFromNow = 8;
    private const byte IsLease = 16;
    private const byte RequiresString = 32;
    private const byte HasInitialExpiry = 64; // Only in an increment.
    private const byte FreesSpace = 64; // Only in a put, an update, a compare-and-set of a version or a commit.
    private const byte IsForLostCell = 128;

    // The first protocol version in which a sliding expiration can have an absolute time.
    private const byte ResumedExpiryVersion = 12;

    // The flags that mark the optional fields of a request. They are stored in the same byte as the RequestMode flags.
    private const byte HasArrival = 16;
    private const byte HasPrincipalTag = 64;
    private const byte HasTrace = 128;

    // The length of a W3C traceparent header in version 00. Later versions of the header only append fields.
    private const int MaxTraceParentLength = 55;

    // The number of items that a request counts as, so that a client's frame holds at most 1,024 requests.
    private const int RequestWeight = Codec.MaxClientItems / 1024;

    private const byte SupportedModes = (byte)(
        RequestMode.AsOwner | RequestMode.MustOwn | RequestMode.Forward | RequestMode.RequireHigherBallot | RequestMode.NoWait
    );

    public static void Write(ByteWriter writer, RequestBatch batch)
    {
        writer.WriteFixed64(batch.Gateway);
        writer.WriteVarint(batch.Serial);
        writer.WriteInt32(batch.Requests.Count);
        foreach (var request in batch.Requests)
            Write(writer, request);
    }

    public static RequestBatch ReadRequests(ref ByteReader reader)
    {
        var gateway = reader.ReadFixed64();
        var serial = reader.ReadVarint();
        var requests = new Request[reader.ReadCount(minItemBytes: 14, RequestWeight)];
        for (var i = 0; i < requests.Length; i++)
            requests[i] = ReadRequest(ref reader);
        return new RequestBatch(gateway, serial, requests);
    }

    public static void Write(ByteWriter writer, ReplyBatch batch)
    {
        writer.WriteMember(batch.From);
        writer.WriteInt32(batch.Replies.Count);
        foreach (var reply in batch.Replies)
            Write(writer, reply);
    }

    public static ReplyBatch ReadReplies(ref ByteReader reader)
    {
        var from = reader.ReadMember();
        var replies = new Reply[reader.ReadCount(12)];
        for (var i = 0; i < replies.Length; i++)
            replies[i] = ReadReply(ref reader);
        return new ReplyBatch(from, replies);
    }

    public static void Write(ByteWriter writer, AnnouncementBatch batch)
    {
        writer.WriteMember(batch.From);
        writer.WriteInt32(batch.Announcements.Count);
        foreach (var item in batch.Announcements)
        {
            writer.WriteShard(item.Shard);
            writer.WriteBallot(item.Ballot);
            writer.WriteVersion(item.Chosen);
        }
    }

    public static AnnouncementBatch ReadAnnouncements(ref ByteReader reader)
    {
        var from = reader.ReadMember();
        var announcements = new Announcement[reader.ReadCount(3)];
        for (var i = 0; i < announcements.Length; i++)
            announcements[i] = new Announcement(reader.ReadShard(), reader.ReadBallot(), reader.ReadVersion());
        return new AnnouncementBatch(from, announcements);
    }

    public static void Write(ByteWriter writer, HandOverBatch batch)
    {
        writer.WriteMember(batch.From);
        writer.WriteBallot(batch.Claim);
        writer.WriteByte((byte)((batch.HasReleased ? HasReleased : 0) | (batch.Written is null ? 0 : HasWrittenKeys)));
        if (batch.Written is null)
            return;
        writer.WriteInt32(batch.Written.Count);
        foreach (var write in batch.Written)
        {
            writer.WriteFixed64(write.Hash);
            writer.WriteInt32(write.AgeMs);
            writer.WriteInt32(write.UnknownAgeMs);
            writer.WriteInt32(write.ReplacedAgeMs);
        }
    }

    public static HandOverBatch ReadHandOvers(ref ByteReader reader)
    {
        var from = reader.ReadMember();
        var claim = reader.ReadBallot();
        var flags = reader.ReadFlags(HasReleased | HasWrittenKeys);
        var written = (flags & HasWrittenKeys) == 0 ? null : new InterimWrite[reader.ReadCount(11)];
        for (var i = 0; i < written?.Length; i++)
            written[i] = new InterimWrite(reader.ReadFixed64(), reader.ReadInt32(), reader.ReadInt32(), reader.ReadInt32());
        return new HandOverBatch(from, claim, (flags & HasReleased) != 0) { Written = written };
    }

    public static void Write(ByteWriter writer, RequestReport report)
    {
        Invariant.That(report.Requests.Count <= RequestReport.MaxRequests);
        writer.WriteInt32(report.Requests.Count);
        foreach (var request in report.Requests)
        {
            writer.WriteByte((byte)request.Kind);
            writer.WriteByte((byte)request.Result);
            if (request.Result == ResultKind.Refused)
                writer.WriteByte((byte)request.Reason);
            writer.WriteInt32(request.LatencyMicros);
        }
    }

    public static RequestReport ReadReport(ref ByteReader reader)
    {
        var count = reader.ReadCount(3);
        if (count > RequestReport.MaxRequests)
            throw new MalformedBytesException($"The report has {count} requests, but the limit is {RequestReport.MaxRequests}.");
        var requests = new CompletedRequest[count];
        for (var i = 0; i < requests.Length; i++)
        {
            var kind = (OperationKind)reader.ReadEnum((byte)OperationKind.Commit);
            var result = (ResultKind)reader.ReadEnum((byte)ResultKind.Unknown);
            var reason =
                result == ResultKind.Refused ? (RefusalCode)reader.ReadEnum((byte)RefusalCode.PermissionDenied) : default;
            requests[i] = new CompletedRequest(kind, result, reason, reader.ReadInt32());
        }
        return new RequestReport(requests);
    }

    private static void Write(ByteWriter writer, Request request)
    {
        writer.WriteRequestId(request.Id);
        Invariant.That(request.Attempt >= 1);
        writer.WriteInt32(request.Attempt);
        var fields =
            (request.TraceParent is null ? 0 : HasTrace)
            | (request.PrincipalTag == 0 ? 0 : HasPrincipalTag)
            | (request.Arrival is null ? 0 : HasArrival);
        writer.WriteByte((byte)((byte)request.Mode | fields));
        writer.WriteBallot(request.FirstAttemptBallot);
        writer.WriteVersion(request.Floor);
        writer.WriteKey(request.Key);
        Write(writer, request.Operation);
        if (request.TraceParent is not null)
            writer.WriteString(request.TraceParent);
        if (request.PrincipalTag != 0)
            writer.WriteVarint(request.PrincipalTag);
        if (request.Arrival is { } arrival)
            Write(writer, arrival);
    }

    private static void Write(ByteWriter writer, WriteArrival arrival)
    {
        writer.WriteSigned(arrival.ArrivedUs);
        writer.WriteInt32(arrival.AgeMs);
        writer.WriteSigned(arrival.DepartureUs);
        writer.WriteSigned(arrival.ClearedToken);
        writer.WriteByte((byte)arrival.OvertakenBy);
        writer.WriteByte((byte)arrival.Scope.Effect);
        writer.WriteByte((byte)arrival.Scope.Parts.Length);
        foreach (var part in arrival.Scope.Parts)
        {
            writer.WriteVarint(part.Hash);
            writer.WriteByte((byte)part.Effect);
        }
    }

    private static void Write(ByteWriter writer, LaterWrite write)
    {
        writer.WriteSigned(write.Token);
        writer.WriteInt32(write.AgeMs);
        writer.WriteInt32(write.EarlierAgeMs);
        writer.WriteVarint(write.EarlierRequest);
    }

    private static LaterWrite ReadLaterWrite(ref ByteReader reader) =>
        new(reader.ReadSigned(), reader.ReadInt32()) { EarlierAgeMs = reader.ReadInt32(), EarlierRequest = reader.ReadVarint() };

    private static WriteArrival ReadArrival(ref ByteReader reader) =>
        new(reader.ReadSigned(), reader.ReadInt32())
        {
            DepartureUs = reader.ReadSigned(),
            ClearedToken = reader.ReadSigned(),
            OvertakenBy = (OvertakenBy)reader.ReadEnum((byte)OvertakenBy.Replacement),
            Scope = ReadScope(ref reader),
        };

    private static WriteScope ReadScope(ref ByteReader reader)
    {
        var effect = (WriteEffect)reader.ReadEnum((byte)WriteEffect.Replaces);
        var count = reader.ReadByte();
        if (count > WriteScope.MaxParts)
            throw new MalformedBytesException($"A write lists {count} parts, but the limit is {WriteScope.MaxParts}.");
        if (count == 0)
            return WriteScope.Of(effect);
        var parts = new WritePart[count];
        for (var i = 0; i < parts.Length; i++)
            parts[i] = new WritePart((uint)reader.ReadVarint(), (WriteEffect)reader.ReadEnum((byte)WriteEffect.Replaces));
        return new WriteScope(effect, parts);
    }

    private static Request ReadRequest(ref ByteReader reader)
    {
        var id = reader.ReadRequestId();
        var attempt = reader.ReadVarint();
        if (attempt is < 1 or > int.MaxValue)
            throw new MalformedBytesException($"Attempt number {attempt} is out of range. It must be from 1 to {int.MaxValue}.");
        var mode = reader.ReadByte();
        var isInRange = reader.TryReadBallot(out var firstAttemptBallot) & reader.TryReadVersion(out var floor);
        var key = reader.ReadKey();
        var operation = ReadOperation(ref reader, key, out var validationError);
        // Validation decodes the commit later.
        if (TransactionKeys.IsSlot(key.Span))
            reader.CountItems(CommitRecord.GetMaxKeyCount(operation.Value));
        validationError ??= isInRange
            ? null
            : "The request contains a ballot or a minimum version that is out of range for this cluster.";
        validationError ??=
            (mode & ~(SupportedModes | HasTrace | HasPrincipalTag | HasArrival)) == 0
                ? null
                : $"Request mode {mode} is not supported by this node. The client may be a newer version.";
        var trace = (mode & HasTrace) != 0 ? reader.ReadString() : null;
        if (trace is { Length: > MaxTraceParentLength })
        {
            validationError =
                $"The request's traceparent has {trace.Length} characters, but the limit is {MaxTraceParentLength}.";
            trace = null;
        }
        return new Request(id, key, operation, (int)attempt, firstAttemptBallot, floor, (RequestMode)(mode & SupportedModes))
        {
            TraceParent = trace,
            PrincipalTag = (mode & HasPrincipalTag) != 0 ? (ushort)reader.ReadVarint() : default,
            Arrival = (mode & HasArrival) != 0 ? ReadArrival(ref reader) : null,
            ValidationError = validationError,
        };
    }

    private static void Write(ByteWriter writer, Operation operation)
    {
        // An older node can only restart a sliding expiration.
        if (operation.ResumesSlidingExpiry && writer.MaxVersion < ResumedExpiryVersion)
            operation = operation.WithExpiryOf(operation.ExpiresAt, operation.LeaseMs);
        ValueKindBits.WriteWithFlags(writer, operation.ValueKind, (int)operation.Kind);
        writer.WriteByte(
            (byte)(
                (operation.ReturnsOld ? ReturnsOld : 0)
                | (operation.ReturnsExpiry ? ReturnsExpiry : 0)
                | (operation.Update is { ReturnsNew: true } ? ReturnsNew : 0)
                | (operation.IsBulk ? IsBulk : 0)
                | (operation.Step is { IsSpeculative: true } ? IsSpeculative : 0)
                | (operation is CheckOperation { SettlesKey: true } ? SettlesKey : 0)
                | (operation.ExpiresFromNow ? ExpiresFromNow : 0)
                | (operation.IsLease ? IsLease : 0)
                | (operation.Update is { RequiresString: true } ? RequiresString : 0)
                | (operation is { Kind: OperationKind.Increment, ExpiresAt: not 0 } ? HasInitialExpiry : 0)
                | (operation.FreesSpace ? FreesSpace : 0)
                | (operation.Restore is null ? 0 : IsForLostCell)
            )
        );
        writer.WriteOptionalBytes(
            operation is AtomicReadOperation read ? AtomicReadCodec.EncodeKeys(read.Keys) : operation.Value
        );
        switch (operation.Kind)
        {
            case OperationKind.Put:
                writer.WriteSigned(operation.ExpiresAt);
                WriteResumedDuration(writer, operation);
                if (operation.Restore is { } restore)
                    writer.WriteVersionOfAnyMember(restore.Version);
                break;
            case OperationKind.CompareAndSet:
                writer.WriteOptionalBytes(operation.Expected);
                break;
            case OperationKind.CompareVersionAndSet or OperationKind.Commit:
                writer.WriteVersion(operation.ExpectedVersion);
                break;
            case OperationKind.Increment:
                if (operation.ExpiresAt != 0)
                    writer.WriteSigned(operation.ExpiresAt);
                writer.WriteSigned(operation.Delta);
                break;
            case OperationKind.Update:
                Write(writer, operation, operation.Update!);
                break;
            case OperationKind.Pull:
                writer.WriteVarint(((PullOperation)operation).MoveEpoch);
                break;
            case >= OperationKind.Lock and <= OperationKind.Finish:
                TransactionCodec.Write(writer, operation);
                break;
        }
    }

    private static void Write(ByteWriter writer, Operation operation, Update update)
    {
        writer.WriteByte((byte)update.If);
        if (update.UsesExpectedValue)
            writer.WriteBytes(operation.Expected);
        if (update.If == UpdateCondition.VersionEquals)
            writer.WriteVersion(operation.ExpectedVersion);
        if (update.If == UpdateCondition.AbsentOrWait)
            writer.WriteInt32(update.WaitMs);
        writer.WriteByte((byte)update.Change);
        if (HasOffset(update.Change))
            writer.WriteInt32(update.Offset);
        writer.WriteByte((byte)update.Expiry);
        if (update.Expiry == ExpiryRule.At)
            writer.WriteSigned(operation.ExpiresAt);
        writer.WriteByte((byte)update.ExpiryIf);
        WriteResumedDuration(writer, operation);
    }

    private static void WriteResumedDuration(ByteWriter writer, Operation operation)
    {
        if (operation.ResumesSlidingExpiry)
            writer.WriteSigned(operation.LeaseMs);
    }

    private static Operation ReadResumedDuration(ref ByteReader reader, Operation operation) =>
        operation.ResumesSlidingExpiry ? operation.WithSlidingExpiryUntil(operation.ExpiresAt, reader.ReadSigned()) : operation;

    private static Operation ReadUpdate(ref ByteReader reader, byte flags, byte[]? value, out string? validationError)
    {
        var condition = (UpdateCondition)reader.ReadEnum((byte)UpdateCondition.AbsentOrWait);
        var expected = Update.ConditionUsesExpectedValue(condition) ? reader.ReadBytes() : null;
        var version = condition == UpdateCondition.VersionEquals ? ReadExpectedVersion(ref reader) : RecordVersion.None;
        var waitMs = condition == UpdateCondition.AbsentOrWait ? reader.ReadInt32() : 0;
        var change = (UpdateChange)reader.ReadEnum((byte)UpdateChange.EditCollection);
        var offset = HasOffset(change) ? reader.ReadInt32() : 0;
        var rule = (ExpiryRule)reader.ReadEnum((byte)ExpiryRule.Renew);
        var expiresAt = rule == ExpiryRule.At ? reader.ReadSigned() : 0;
        // An update that creates a key does not need the ReturnsNew bit, because the sender already knows the new value. The bit
        // is therefore reused to mark low-priority bulk work.
        var createsKey = condition == UpdateCondition.Absent && change == UpdateChange.Set;
        var update = new Update
        {
            If = condition,
            Change = change,
            Offset = offset,
            WaitMs = waitMs,
            Expiry = rule,
            ExpiryIf = (ExpiryConditions)reader.ReadByte(),
            ReturnsNew = (flags & ReturnsNew) != 0 && !createsKey,
            RequiresString = (flags & RequiresString) != 0,
        };
        var operation = Operation.FromUpdate(update, value, expiresAt) with
        {
            Expected = expected,
            ExpectedVersion = version,
            IsBulk = (flags & IsBulk) != 0 && createsKey,
            ReturnsOld = (flags & ReturnsOld) != 0,
            ReturnsExpiry = (flags & ReturnsExpiry) != 0,
            ExpiresFromNow = (flags & ExpiresFromNow) != 0,
            IsLease = (flags & IsLease) != 0,
            FreesSpace = (flags & FreesSpace) != 0,
        };
        operation = ReadResumedDuration(ref reader, operation);
        validationError = update.Validate(operation) ?? operation.ExpiryValidationError;
        return operation;
    }

    private static bool HasOffset(UpdateChange change) => change is UpdateChange.SetRange or UpdateChange.SetBit;

    // Reads the expected version of a conditional write. An out-of-range version fails the condition instead of throwing, so
    // that the other requests in the frame are still processed.
    private static RecordVersion ReadExpectedVersion(ref ByteReader reader)
    {
        reader.TryReadVersion(out var version);
        return version;
    }

    private static Operation ReadOperation(ref ByteReader reader, Key key, out string? validationError)
    {
        var kinds = reader.ReadByte();
        var kind = (OperationKind)(kinds & ~ValueKindBits.Mask);
        var valueKind = ValueKindBits.ReadAfterFlags(ref reader, kinds);
        if (kind is < OperationKind.Get or > OperationKind.DeleteRange)
            throw new MalformedBytesException(
                $"Operation kind {(byte)kind} is outside the supported range of 1 to {(byte)OperationKind.DeleteRange}."
            );
        var flags = reader.ReadByte();
        var value = reader.ReadOptionalBytes();
        validationError = null;
        var operation =
            kind == OperationKind.Update ? ReadUpdate(ref reader, flags, value, out validationError)
            : kind == OperationKind.Get && value is not null
                ? new AtomicReadOperation(AtomicReadCodec.DecodeKeys(key, value, ref reader))
            : kind == OperationKind.Pull ? new PullOperation(reader.ReadEpoch())
            : kind == OperationKind.Check ? TransactionCodec.ReadCheck(ref reader, (flags & SettlesKey) != 0)
            : kind is >= OperationKind.Lock and <= OperationKind.Finish
                ? TransactionCodec.Read(ref reader, kind, (flags & IsSpeculative) != 0, value, out validationError)
            : ReadOperation(ref reader, kind, flags, value, out validationError);
        if (valueKind != ValueKind.String)
        {
            operation = operation with { ValueKind = valueKind };
            validationError ??= operation.ValueKindValidationError;
        }
        if ((flags & IsForLostCell) == 0)
            return operation;
        if (kind == OperationKind.Put && reader.TryReadVersion(out var saved, allowsAnyMember: true))
            return operation with { Restore = new RestoredValue(saved) };
        validationError = $"The operation flags {flags} are not supported by this node. The client may be a newer version.";
        return operation;
    }

    private static Operation ReadOperation(
        ref ByteReader reader,
        OperationKind kind,
        byte flags,
        byte[]? value,
        out string? validationError
    )
    {
        var hasExpiry = kind == OperationKind.Put || (kind == OperationKind.Increment && (flags & HasInitialExpiry) != 0);
        var operation = new Operation
        {
            Kind = kind,
            ReturnsOld = (flags & ReturnsOld) != 0 && kind is OperationKind.Put or OperationKind.Delete,
            IsBulk = (flags & IsBulk) != 0 && kind is OperationKind.Put or OperationKind.Delete,
            FreesSpace =
                (flags & FreesSpace) != 0
                && kind is OperationKind.Put or OperationKind.CompareVersionAndSet or OperationKind.Commit,
            ReturnsExpiry = (flags & ReturnsExpiry) != 0 && kind is OperationKind.Get or OperationKind.Snapshot,
            Value = kind is OperationKind.Get or OperationKind.Delete or OperationKind.Increment ? null : value,
            ExpiresFromNow = (flags & ExpiresFromNow) != 0 && hasExpiry,
            IsLease = (flags & IsLease) != 0 && hasExpiry,
            ExpiresAt = hasExpiry ? reader.ReadSigned() : 0,
            Expected = kind == OperationKind.CompareAndSet ? reader.ReadOptionalBytes() : null,
            ExpectedVersion = kind is OperationKind.CompareVersionAndSet or OperationKind.Commit
                ? ReadExpectedVersion(ref reader)
                : RecordVersion.None,
            Delta = kind == OperationKind.Increment ? reader.ReadSigned() : 0,
        };
        operation = ReadResumedDuration(ref reader, operation);
        validationError =
            kind == OperationKind.Put && value is null ? "A put operation requires a value." : operation.ExpiryValidationError;
        return operation;
    }

    private static void Write(ByteWriter writer, Reply reply)
    {
        writer.WriteByte((byte)reply.Status);
        writer.WriteRequestId(reply.Id);
        writer.WriteInt32(reply.Attempt);
        writer.WriteShard(reply.Shard);
        writer.WriteBallot(reply.Ballot);
        writer.WriteVersion(reply.Chosen);
        if (reply.Status is ReplyStatus.NoQuorum or ReplyStatus.DiskFull)
            writer.WriteInt32(reply.VotesReachable);
        if (reply.Status == ReplyStatus.Deposed)
            writer.WriteVersion(reply.AssignedVersion);
        if (reply.Status is ReplyStatus.Invalid or ReplyStatus.Denied or ReplyStatus.Suspended or ReplyStatus.SlotUnavailable)
            writer.WriteString(reply.Reason);
        if (reply.Status == ReplyStatus.Overtaken)
            Write(writer, reply.LaterWrite!);
        if (reply.Status != ReplyStatus.Done)
            return;
        var optional =
            (reply.AssignedVersion.IsNone ? 0 : HasReadVersion)
            | (reply.DelayMs == 0 ? 0 : HasDelay)
            | (reply.Records is null ? 0 : HasRecords)
            | (reply.IsSpeculative ? WasSpeculative : 0)
            | (reply.ClockUncertaintyMs == 0 ? 0 : HasClockUncertainty);
        writer.WriteByte((byte)((byte)reply.Outcome | optional));
        if (!reply.AssignedVersion.IsNone)
            writer.WriteVersion(reply.AssignedVersion);
        if (reply.DelayMs != 0)
            writer.WriteInt32(reply.DelayMs);
        if (reply.ClockUncertaintyMs != 0)
            writer.WriteSigned(reply.ClockUncertaintyMs);
        ValueKindBits.WriteWithFlags(
            writer,
            reply.ValueKind,
            (reply.Value is null ? 0 : HasValue)
                | (reply.ValueKnown ? ValueKnown : 0)
                | (reply.IsOutcomeRecorded ? IsOutcomeRecorded : 0)
                | (reply.ExpiresAt == 0 ? 0 : HasExpiry)
                | (reply.HasExpired ? HasExpired : 0)
        );
        writer.WriteVersion(reply.VisibleVersion);
        if (reply.Value is not null)
            writer.WriteBytes(reply.Value);
        writer.WriteSigned(reply.Number);
        if (reply.ExpiresAt != 0)
            writer.WriteExpiry(reply.ExpiresAt, reply.LeaseMs);
        if (reply.Records is not null)
            AtomicReadCodec.Write(writer, reply.Records);
    }

    private static (Outcome Outcome, RecordVersion ReadVersion, int DelayMs, long UncertaintyMs, byte Bits) ReadOutcome(
        ref ByteReader reader
    )
    {
        var bits = reader.ReadByte();
        var outcome = (Outcome)(bits & ~(HasReadVersion | HasDelay | HasClockUncertainty | WasSpeculative | HasRecords));
        if (outcome is < Outcome.Applied or > Outcome.NeedsTree)
            throw new MalformedBytesException($"A reply has the unknown outcome {(byte)outcome}.");
        var readVersion = (bits & HasReadVersion) != 0 ? reader.ReadVersion() : RecordVersion.None;
        var delayMs = (bits & HasDelay) != 0 ? (int)Math.Min(reader.ReadVarint(), Reply.MaxDelayMs) : 0;
        var uncertaintyMs = (bits & HasClockUncertainty) != 0 ? reader.ReadSigned() : 0;
        return (outcome, readVersion, delayMs, uncertaintyMs, bits);
    }

    private static Reply ReadReply(ref ByteReader reader)
    {
        var status = (ReplyStatus)reader.ReadEnum((byte)ReplyStatus.Overtaken);
        var id = reader.ReadRequestId();
        var attempt = (int)Math.Min(reader.ReadVarint(), int.MaxValue);
        var shard = reader.ReadShard();
        var ballot = reader.ReadBallot();
        var chosen = reader.ReadVersion();
        var isDone = status == ReplyStatus.Done;
        var (outcome, readVersion, delayMs, uncertaintyMs, bits) = isDone ? ReadOutcome(ref reader) : default;
        var flags = isDone ? reader.ReadByte() : 0;
        var valueKind = ValueKindBits.ReadAfterFlags(ref reader, flags);
        var leaseMs = 0L;
        return new Reply
        {
            Id = id,
            Attempt = attempt,
            Status = status,
            Shard = shard,
            Ballot = ballot,
            Chosen = chosen,
            VotesReachable = status is ReplyStatus.NoQuorum or ReplyStatus.DiskFull
                ? (int)Math.Min(reader.ReadVarint(), int.MaxValue)
                : 0,
            AssignedVersion = status == ReplyStatus.Deposed ? reader.ReadVersion() : readVersion,
            Reason = status is ReplyStatus.Invalid or ReplyStatus.Denied or ReplyStatus.Suspended or ReplyStatus.SlotUnavailable
                ? reader.ReadString()
                : "",
            LaterWrite = status == ReplyStatus.Overtaken ? ReadLaterWrite(ref reader) : null,
            Outcome = outcome,
            DelayMs = delayMs,
            IsSpeculative = (bits & WasSpeculative) != 0,
            ClockUncertaintyMs = uncertaintyMs,
            ValueKnown = (flags & ValueKnown) != 0,
            IsOutcomeRecorded = (flags & IsOutcomeRecorded) != 0,
            VisibleVersion = isDone ? reader.ReadVersion() : RecordVersion.None,
            Value = (flags & HasValue) != 0 ? reader.ReadBytes() : null,
            ValueKind = valueKind,
            Number = isDone ? reader.ReadSigned() : 0,
            ExpiresAt = (flags & HasExpiry) != 0 ? reader.ReadExpiry(out leaseMs) : 0,
            LeaseMs = leaseMs,
            HasExpired = (flags & HasExpired) != 0,
            Records = (bits & HasRecords) != 0 ? AtomicReadCodec.ReadRecords(ref reader) : null,
        };
    }
}
