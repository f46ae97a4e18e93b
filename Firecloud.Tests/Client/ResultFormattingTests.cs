using Firecloud.Client;
using Xunit;

namespace Firecloud.Tests.Client;

public class ResultFormattingTests
{
    // Reading the value of a refused or unknown result throws, so ToString must not read the value.
    [Fact]
    public void ToString_formats_Done_Refused_and_Unknown_results_without_throwing()
    {
        Assert.Equal("Done { Value = 3 }", new Done<int>(3).ToString());
        Assert.Equal(
            "Refused { Reason = Busy, Message = Retry later., VotesReachable = 0, VotesNeeded = 0 }",
            new Refused<int>(RefusalReason.Busy, "Retry later.", 0, 0).ToString()
        );
        Assert.Equal("Unknown { Message = No response. }", new Unknown<int>("No response.").ToString());
    }
}
