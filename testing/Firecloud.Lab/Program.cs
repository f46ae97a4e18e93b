using Firecloud.Lab;
using Firecloud.Lab.Clients;

// Lock scenarios start this program with "hold-lock", so that each lock client runs in its own process.
return await (args is ["hold-lock", .. var rest] ? LockHolder.RunAsync(rest) : LabProgram.RunAsync(args));
