namespace Firecloud.Protocol.Wire;

/// <summary>Encodes and decodes the requests, replies and ballot announcements between gateways and coordinators.</summary>
internal static class GatewayCodec
{
    private const byte HasValue = 1;
    private const byte ValueKnown = 2;
    private const byte Kept = 4;
    private const byte Expires = 8;

    // The bits of an operation's flags byte.
    private const byte ReturnsOld = 1;
    private const byte ReturnsExpiry = 2;
    private const byte ReturnsNew = 4;
    private const byte ExpiresFromNow = 8;
    private const byte IsLease = 16;
    private const byte SparesHashes = 32;
    private const byte OperationFlags = ReturnsOld | ReturnsExpiry | ReturnsNew | ExpiresFromNow | IsLease | SparesHashes;

    // This flag shares a byte with the RequestMode flags.
    private const byte HasTrace = 128;
    // The length of a W3C traceparent of version 00, which is a prefix of all later versions.
    private const int TraceBytes = 55;

    private const byte Modes = (byte)(RequestMode.AsOwner | RequestMode.MustOwn | RequestMode.PassOn | RequestMode.Strictly);

    public static void Write(ByteWriter writer, RequestBatch batch)
    {
        writer.Fixed64(batch.Gateway);
        writer.Varint(batch.Serial);
        writer.Number(batch.Requests.Count);
        foreach (var request in batch.Requests)
            Write(writer, request);
    }

    public static RequestBatch ReadRequests(ref ByteReader reader)
    {
        var (gateway, serial) = (reader.Fixed64(), reader.Varint());
        var requests = new Request[reader.Count(14)];
        for (var i = 0; i < requests.Length; i++)
            requests[i] = ReadRequest(ref reader);
        return new RequestBatch(gateway, serial, requests);
    }

    public static void Write(ByteWriter writer, ReplyBatch batch)
    {
        writer.Member(batch.From);
        writer.Number(batch.Replies.Count);
        foreach (var reply in batch.Replies)
            Write(writer, reply);
    }

    public static ReplyBatch ReadReplies(ref ByteReader reader)
    {
        var from = reader.Member();
        var replies = new Reply[reader.Count(12)];
        for (var i = 0; i < replies.Length; i++)
            replies[i] = ReadReply(ref reader);
        return new ReplyBatch(from, replies);
    }

    public static void Write(ByteWriter writer, AnnouncementBatch batch)
    {
        writer.Member(batch.From);
        writer.Number(batch.Announcements.Count);
        foreach (var each in batch.Announcements)
        {
            writer.Shard(each.Shard);
            writer.Ballot(each.Ballot);
            writer.Version(each.Chosen);
        }
    }

    public static AnnouncementBatch ReadAnnouncements(ref ByteReader reader)
    {
        var from = reader.Member();
        var list = new Announcement[reader.Count(3)];
        for (var i = 0; i < list.Length; i++)
            list[i] = new Announcement(reader.Shard(), reader.Ballot(), reader.Version());
        return new AnnouncementBatch(from, list);
    }

    private static void Write(ByteWriter writer, Request request)
    {
        writer.Id(request.Id);
        Invariant.That(request.Attempt >= 1);
        writer.Number(request.Attempt);
        writer.Byte((byte)((byte)request.Mode | (request.TraceParent is null ? 0 : HasTrace)));
        writer.Ballot(request.Named);
        writer.Version(request.Floor);
        writer.Key(request.Key);
        Write(writer, request.Operation);
        if (request.TraceParent is not null)
            writer.Text(request.TraceParent);
    }

    private static Request ReadRequest(ref ByteReader reader)
    {
        var id = reader.Id();
        var attempt = reader.Varint();
        if (attempt is < 1 or > int.MaxValue)
            throw new MalformedBytesException($"Attempt number {attempt} is out of range.");
        var mode = reader.Byte();
        var fits = reader.TryBallot(out var named) & reader.TryVersion(out var floor);
        var (key, operation) = (reader.Key(), ReadOperation(ref reader, out var wrong));
        wrong ??= fits ? null : "The request's ballot or floor version is out of range for this cluster.";
        wrong ??=
            (mode & ~(Modes | HasTrace)) == 0
                ? null
                : $"Request mode {mode} is not supported by this node. The client may be a newer version.";
        var trace = (mode & HasTrace) != 0 ? reader.Text() : null;
        if (trace is { Length: > TraceBytes })
            (wrong, trace) = ($"The request's traceparent has {trace.Length} characters, but the limit is {TraceBytes}.", null);
        return new Request(id, key, operation, (int)attempt, named, floor, (RequestMode)(mode & Modes))
        {
            TraceParent = trace,
            Invalid = wrong,
        };
    }

    private static void Write(ByteWriter writer, Operation operation)
    {
        writer.Byte((byte)operation.Kind);
        writer.Byte(
            (byte)(
                (operation.ReturnsOld ? ReturnsOld : 0)
                | (operation.ReturnsExpiry ? ReturnsExpiry : 0)
                | (operation.Update is { ReturnsNew: true } ? ReturnsNew : 0)
                | (operation.ExpiresFromNow ? ExpiresFromNow : 0)
                | (operation.IsLease ? IsLease : 0)
                | (operation.Update is { SparesHashes: true } ? SparesHashes : 0)
            )
        );
        writer.Optional(operation.Value);
        switch (operation.Kind)
        {
            case OperationKind.Put:
                writer.Signed(operation.ExpiresAt);
                break;
            case OperationKind.CompareAndSet:
                writer.Optional(operation.Expected);
                break;
            case OperationKind.CompareVersionAndSet:
                writer.Version(operation.ExpectedVersion);
                break;
            case OperationKind.Increment:
                writer.Signed(operation.Delta);
                break;
            case OperationKind.Update:
                Write(writer, operation, operation.Update!);
                break;
        }
    }

    private static void Write(ByteWriter writer, Operation operation, Update update)
    {
        writer.Byte((byte)update.If);
        if (update.Compares)
            writer.Bytes(operation.Expected);
        if (update.If == UpdateCondition.VersionEquals)
            writer.Version(operation.ExpectedVersion);
        writer.Byte((byte)update.Change);
        if (HasOffset(update.Change))
            writer.Number(update.Offset);
        writer.Byte((byte)update.Expiry);
        if (update.Expiry == ExpiryRule.At)
            writer.Signed(operation.ExpiresAt);
        writer.Byte((byte)update.ExpiryIf);
    }

    private static Operation ReadUpdate(ref ByteReader reader, byte flags, byte[]? value, out string? wrong)
    {
        var condition = (UpdateCondition)reader.Kind((byte)UpdateCondition.DigestDiffers);
        var expected = Update.ComparesWith(condition) ? reader.Bytes() : null;
        var version = condition == UpdateCondition.VersionEquals ? ReadExpectedVersion(ref reader) : EntryVersion.None;
        var change = (UpdateChange)reader.Kind((byte)UpdateChange.HashAddDecimal);
        var offset = HasOffset(change) ? reader.Number() : 0;
        var rule = (ExpiryRule)reader.Kind((byte)ExpiryRule.Renew);
        var expiresAt = rule == ExpiryRule.At ? reader.Signed() : 0;
        var update = new Update
        {
            If = condition,
            Change = change,
            Offset = offset,
            Expiry = rule,
            ExpiryIf = (ExpiryConditions)reader.Byte(),
            ReturnsNew = (flags & ReturnsNew) != 0,
            SparesHashes = (flags & SparesHashes) != 0,
        };
        var operation = Operation.Of(update, value, expiresAt) with
        {
            Expected = expected,
            ExpectedVersion = version,
            ReturnsOld = (flags & ReturnsOld) != 0,
            ReturnsExpiry = (flags & ReturnsExpiry) != 0,
            ExpiresFromNow = (flags & ExpiresFromNow) != 0,
            IsLease = (flags & IsLease) != 0,
        };
        wrong = update.Wrong(operation) ?? operation.WrongExpiry;
        return operation;
    }

    private static bool HasOffset(UpdateChange change) => change is UpdateChange.SetRange or UpdateChange.SetBit;

    // An out-of-range expected version never matches, so the condition simply fails. The other requests in the frame are still
    // processed.
    private static EntryVersion ReadExpectedVersion(ref ByteReader reader)
    {
        reader.TryVersion(out var version);
        return version;
    }

    private static Operation ReadOperation(ref ByteReader reader, out string? wrong)
    {
        var kind = (OperationKind)reader.Kind((byte)OperationKind.Update);
        var (flags, value) = (reader.Byte(), reader.Optional());
        var operation =
            kind == OperationKind.Update
                ? ReadUpdate(ref reader, flags, value, out wrong)
                : ReadOperation(ref reader, kind, flags, value, out wrong);
        if ((flags & ~OperationFlags) != 0)
            wrong = $"The operation flags {flags} are not supported by this node. The client may be a newer version.";
        return operation;
    }

    private static Operation ReadOperation(
        ref ByteReader reader,
        OperationKind kind,
        byte flags,
        byte[]? value,
        out string? wrong
    )
    {
        var operation = new Operation
        {
            Kind = kind,
            ReturnsOld = (flags & ReturnsOld) != 0 && kind is OperationKind.Put or OperationKind.Delete,
            ReturnsExpiry = (flags & ReturnsExpiry) != 0 && kind == OperationKind.Get,
            Value = kind is OperationKind.Get or OperationKind.Delete or OperationKind.Increment ? null : value,
            ExpiresFromNow = (flags & ExpiresFromNow) != 0 && kind == OperationKind.Put,
            IsLease = (flags & IsLease) != 0 && kind == OperationKind.Put,
            ExpiresAt = kind == OperationKind.Put ? reader.Signed() : 0,
            Expected = kind == OperationKind.CompareAndSet ? reader.Optional() : null,
            ExpectedVersion = kind == OperationKind.CompareVersionAndSet ? ReadExpectedVersion(ref reader) : EntryVersion.None,
            Delta = kind == OperationKind.Increment ? reader.Signed() : 0,
        };
        wrong = kind == OperationKind.Put && value is null ? "A put operation requires a value." : operation.WrongExpiry;
        return operation;
    }

    private static void Write(ByteWriter writer, Reply reply)
    {
        writer.Byte((byte)reply.Status);
        writer.Id(reply.Id);
        writer.Number(reply.Attempt);
        writer.Shard(reply.Shard);
        writer.Ballot(reply.Ballot);
        writer.Version(reply.Chosen);
        if (reply.Status is ReplyStatus.NoQuorum or ReplyStatus.NoRoom)
            writer.Number(reply.VotesReachable);
        if (reply.Status == ReplyStatus.Deposed)
            writer.Version(reply.Given);
        if (reply.Status == ReplyStatus.Invalid)
            writer.Text(reply.Why);
        if (reply.Status != ReplyStatus.Done)
            return;
        writer.Byte((byte)reply.Outcome);
        writer.Byte(
            (byte)(
                (reply.Value is null ? 0 : HasValue)
                | (reply.ValueKnown ? ValueKnown : 0)
                | (reply.Kept ? Kept : 0)
                | (reply.ExpiresAt == 0 ? 0 : Expires)
            )
        );
        writer.Version(reply.Visible);
        if (reply.Value is not null)
            writer.Bytes(reply.Value);
        writer.Signed(reply.Number);
        if (reply.ExpiresAt != 0)
            writer.Expiry(reply.ExpiresAt, reply.LeaseMs);
    }

    private static Reply ReadReply(ref ByteReader reader)
    {
        var status = (ReplyStatus)reader.Kind((byte)ReplyStatus.Invalid);
        var id = reader.Id();
        var attempt = (int)Math.Min(reader.Varint(), int.MaxValue);
        var (shard, ballot, chosen) = (reader.Shard(), reader.Ballot(), reader.Version());
        var isDone = status == ReplyStatus.Done;
        var outcome = isDone ? (Outcome)reader.Kind((byte)Outcome.TooLarge) : default;
        var parts = isDone ? reader.Flags(HasValue | ValueKnown | Kept | Expires) : 0;
        var leaseMs = 0L;
        return new Reply
        {
            Id = id,
            Attempt = attempt,
            Status = status,
            Shard = shard,
            Ballot = ballot,
            Chosen = chosen,
            VotesReachable = status is ReplyStatus.NoQuorum or ReplyStatus.NoRoom
                ? (int)Math.Min(reader.Varint(), int.MaxValue)
                : 0,
            Given = status == ReplyStatus.Deposed ? reader.Version() : EntryVersion.None,
            Why = status == ReplyStatus.Invalid ? reader.Text() : "",
            Outcome = outcome,
            ValueKnown = (parts & ValueKnown) != 0,
            Kept = (parts & Kept) != 0,
            Visible = isDone ? reader.Version() : EntryVersion.None,
            Value = (parts & HasValue) != 0 ? reader.Bytes() : null,
            Number = isDone ? reader.Signed() : 0,
            ExpiresAt = (parts & Expires) != 0 ? reader.Expiry(out leaseMs) : 0,
            LeaseMs = leaseMs,
        };
    }
}
