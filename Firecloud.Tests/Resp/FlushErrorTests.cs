using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Commands;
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
    public void Failed_FLUSHALL_is_reported_as_refused_only_if_no_key_can_have_been_deleted(
        int deleted,
        string kinds,
        string? expected
    )
    {
        var results = kinds
            .Split(' ')
            .Select(kind => new OperationResult(Enum.Parse<ResultKind>(kind, ignoreCase: true)) { Reason = RefusalReason.Busy });
        Assert.Equal(expected, ScanCommands.FlushError("FLUSHALL", deleted, [.. results])?.Split(' ')[0]);
    }
}
