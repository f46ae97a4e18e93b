using Firecloud.Lab.Network;
using Xunit;

namespace Firecloud.IntegrationTests.Lab;

/// <summary>Marks a test that needs Linux network namespaces. The test is skipped if namespaces are unavailable.</summary>
[AttributeUsage(AttributeTargets.Method)]
internal sealed class LabFactAttribute : FactAttribute
{
    public LabFactAttribute() => Skip = LabNetwork.UnsupportedReason;
}
