using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Commands.Keyspace;
using Xunit;

namespace Firecloud.Tests.Resp;

public sealed class FlushErrorTests
{
    [Theory]
    [InlineData(0, "done done", null)]
    [InlineData(0, "refused refused", "BUSY")]
    [InlineData(5, "done refused", "PARTIAL")]
    [InlineData(0, "unknown refused", "UNKNOWN")]
    [InlineData(0, "refused unknown", "UNKNOWN")]
    [InlineData(5, "done unknown refused", "UNKNOWN")]
    public void Failed_FLUSHALL_reports_a_partial_or_unknown_outcome_if_it_may_have_deleted_keys(
        int deleted,
        string kinds,
        string? expected
    )
    {
        var results = kinds
            .Split(' ')
            .Select(kind => new OperationResult(Enum.Parse<ResultKind>(kind, ignoreCase: true)) { Reason = RefusalCode.Busy });
        var deletion = new RangeDeletion(deleted, null, RangeDeletion.SelectFailure([.. results]));
        Assert.Equal(expected, RangeCommands.GetDeletionError("FLUSHALL", deletion, isInOutage: false)?.Split(' ')[0]);
    }
}
