using Firecloud.Lab;
using Firecloud.Lab.Clients;

// The "hold-lock" argument runs this program as a lock client. Lock scenarios use it to start each client in its own process.
return await (args is ["hold-lock", .. var rest] ? LockHolder.RunAsync(rest) : LabProgram.RunAsync(args));
