using Firecloud.Lab.Network;
using Xunit;

namespace Firecloud.IntegrationTests.Lab;

/// <summary>
/// Marks a test that needs Linux network namespaces. If they are unavailable, the test is skipped and reports the reason.
/// </summary>
[AttributeUsage(AttributeTargets.Method)]
internal sealed class LabFactAttribute : FactAttribute
{
    public LabFactAttribute() => Skip = LabNetwork.UnsupportedReason;
}
